#!/bin/sh
# Generates the secrets of a secured broker in a new directory: `secrets.sh FOLDER HOST…`. Each HOST is a name or IP address that
# clients connect to.
#
#   broker.pem        the broker's key and a certificate for those hosts, valid for $DAYS days (default: 365)
#   ca.pem            the CA certificate for clients to trust; its key is discarded
#   admin.password    the password of the first user
#   admin.properties  client properties for that user; they expect this directory at $AT (default: /run/secrets/weir)
#   cluster.secret    the shared secret of a cluster's nodes
#
# If you have your own CA, replace broker.pem and ca.pem.
set -eu
if [ $# -lt 2 ]; then
    echo "usage: $0 FOLDER HOST…" >&2
    exit 2
fi
umask 027
mkdir "$1"
cd "$1"
shift
names=
for host; do
    case $host in
    *:*) kind=IP ;;
    *[!0-9.]*) kind=DNS ;;
    *) kind=IP ;;
    esac
    names=$names$kind:$host,
done

new() {
    said=$(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days "${DAYS:-365}" "$@" 2>&1) && return
    echo "$said" >&2
    exit 1
}
# Strict clients, such as Python 3.13 and newer, reject a CA without keyUsage.
new -subj /CN=weir-authority -addext keyUsage=critical,keyCertSign,cRLSign -keyout ca.key -out ca.pem
new -subj /CN=weir -CA ca.pem -CAkey ca.key -keyout broker.key -out broker.crt \
    -addext basicConstraints=CA:FALSE -addext "subjectAltName=${names%,}"
cat broker.key broker.crt >broker.pem
rm ca.key broker.key broker.crt

openssl rand -base64 32 >cluster.secret
openssl rand -hex 16 >admin.password
cat >admin.properties <<EOF
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=${AT:-/run/secrets/weir}/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="$(cat admin.password)";
EOF
