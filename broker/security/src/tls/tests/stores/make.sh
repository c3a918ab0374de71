#!/bin/sh
# Makes the stores of this folder, as keytool and openssl write them. They protect nothing, and last a hundred years.
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.p12 ./*.jks
curve="-newkey ec -pkeyopt ec_paramgen_curve:P-256"
sign() { openssl x509 -req -days 36500 -CA "$1.pem" -CAkey "$1.key" -set_serial "$2" -extfile /dev/stdin -in "$3.csr" -out "$3.pem"; }
# shellcheck disable=SC2086
{
    openssl req -x509 $curve -nodes -days 36500 -subj /CN=root -keyout root.key -out root.pem
    openssl req $curve -nodes -subj /CN=middle -keyout middle.key -out middle.csr
    openssl req $curve -nodes -subj /CN=localhost -keyout old.key -out old.csr
    openssl req -x509 $curve -nodes -days 36500 -subj /CN=localhost -keyout self.key -out self.crt
}
echo basicConstraints=critical,CA:TRUE | sign root 1 middle
openssl req -newkey rsa:2048 -nodes -subj /O=Weir/CN=broker -keyout broker.key -out broker.csr
echo subjectAltName=DNS:localhost | sign middle 2 broker
# Without extensions OpenSSL before 3.2 makes version 1.
openssl x509 -req -days 36500 -CA root.pem -CAkey root.key -set_serial 3 -in old.csr | cat old.key - >version-1.pem
openssl ec -in self.key | cat - self.crt >self-signed.pem
openssl req -x509 -key self.key -days 36500 -utf8 -multivalue-rdn -out odd-name.pem \
    -subj '/DC=org/C=DE/ST=a=b/L= Köln /street=#1/O=A, "B" <C>;/OU=x\+y+UID=u\\v/serialNumber=7/CN=Zoë/emailAddress=z@x.org'

cat broker.pem middle.pem >chain.pem
openssl rsa -in broker.key -traditional | cat middle.pem - broker.pem >pkcs1.pem
openssl rsa -in broker.key -traditional -aes128 -passout pass:key-secret | cat - chain.pem >old-encryption.pem
encrypt() { openssl pkcs8 -topk8 -in broker.key -passout pass:key-secret "$@" | cat - chain.pem; }
encrypt >aes.pem
encrypt -v2 des3 >des3.pem
encrypt -v1 PBE-SHA1-3DES >pbe.pem
export_as() { openssl pkcs12 -export -passout pass:store-secret -out "$@"; }
export_as openssl.p12 -inkey broker.key -in chain.pem
export_as legacy.p12 -inkey broker.key -in chain.pem -legacy
export_as trust-openssl.p12 -nokeys -in root.pem
convert() { keytool -importkeystore -srckeystore openssl.p12 -srcstorepass store-secret -deststorepass store-secret -destkeystore "$@"; }
convert keytool.p12
convert keytool.jks -deststoretype JKS -srcalias 1 -destkeypass key-secret
trust() { keytool -importcert -noprompt -alias root -file root.pem -storepass store-secret -keystore "$@"; }
trust trust.p12
trust trust.jks -storetype JKS
rm ./*.key ./*.csr self.crt middle.pem broker.pem chain.pem
