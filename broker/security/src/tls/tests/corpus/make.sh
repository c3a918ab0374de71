#!/bin/sh
# Writes certificates.pem, the certificates and keys that cases.tsv names. They protect nothing, and last a hundred years.
# It needs OpenSSL 3.0 or 3.1, which makes a version 1 certificate if it is given no extension.
set -eu
cd "$(dirname "$0")"
out=$PWD/certificates.pem
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
: >"$out"

publish() { { echo "# $1"; cat "$2"; } >>"$out"; }
key() { # NAME ALGORITHM [OPTION...]
    name=$1 algorithm=$2
    shift 2
    openssl genpkey -quiet -algorithm "$algorithm" -out "$name.key" "$@"
}
ec() { key "$1" EC -pkeyopt "ec_paramgen_curve:${2:-P-256}"; }

# The variables `subject`, `options` and `period` apply to the next certificate only.
subject='' options='' period=''
issue() { # NAME KEY ISSUER [EXTENSION...]: self-signed if ISSUER is NAME
    name=$1 issuer=$3
    cp "$2.key" "$name.signer"
    shift 3
    openssl req -new -key "$name.signer" -subj "${subject:-/CN=$name}" -out request
    # Key identifiers are present only where a case asks for them.
    printf '%s\n' subjectKeyIdentifier=none authorityKeyIdentifier=none "$@" >extensions
    [ $# -eq 0 ] || options="$options -extfile extensions"
    # shellcheck disable=SC2086
    if [ -n "$period" ]; then
        : >index
        signer="-cert $issuer.pem"
        [ "$issuer" != "$name" ] || signer=-selfsign
        openssl ca -batch -notext -config ca.conf -create_serial $signer -keyfile "$issuer.signer" -in request -out "$name.pem" \
            -startdate "${period%-*}0101000000Z" -enddate "${period#*-}0101000000Z" $options
    elif [ "$issuer" = "$name" ]; then
        openssl x509 -req -days 36500 -in request -key "$name.signer" -out "$name.pem" $options
    else
        openssl x509 -req -days 36500 -in request -CA "$issuer.pem" -CAkey "$issuer.signer" -out "$name.pem" $options
    fi
    publish "$name" "$name.pem"
    subject='' options='' period=''
}
printf '%s\n' '[ca]' default_ca=own '[own]' database=index serial=serial new_certs_dir=. default_md=sha256 policy=any \
    '[any]' CN=supplied >ca.conf
is_ca=basicConstraints=critical,CA:TRUE
host=subjectAltName=DNS:localhost
ca() { # NAME ISSUER [EXTENSION...]
    ec "$1"
    ca_name=$1 ca_issuer=$2
    shift 2
    issue "$ca_name" "$ca_name" "$ca_issuer" "$is_ca" "$@"
}
leaf() { # NAME ISSUER [EXTENSION...]
    leaf_name=$1 leaf_issuer=$2
    shift 2
    issue "$leaf_name" p256 "$leaf_issuer" "$host" "$@"
}
version_1() { subject=${subject:-/O=$1/CN=localhost}; issue "$1" p256 "$2"; }
policy=certificatePolicies=critical,1.3.6.1.4.1.32473.1
unknown=1.3.6.1.4.1.32473.2=critical,ASN1:NULL

ec p256; ec p384 P-384; ec p521 P-521; ec p224 P-224; ec other
key ed25519 ED25519
key rsa2048 RSA -pkeyopt rsa_keygen_bits:2048
key rsa4096 RSA -pkeyopt rsa_keygen_bits:4096
key rsa1024 RSA -pkeyopt rsa_keygen_bits:1024
key rsa8192 RSA -pkeyopt rsa_keygen_bits:8192 -pkeyopt rsa_keygen_primes:5
key pss RSA-PSS -pkeyopt rsa_keygen_bits:2048
for name in p256 p384 p521 ed25519 rsa2048 rsa4096 other; do publish "$name.key" "$name.key"; done
# rustls signs with it as an ordinary RSA key.
openssl rsa -in pss.key -traditional | sed 's/RSA-PSS/RSA/' >pss.pkcs1
publish pss.key pss.pkcs1

ca root root
ca middle root
ca stranger stranger
leaf plain root
leaf below-middle middle
leaf foreign stranger

# Basic constraints, versions and names.
leaf ca-true root "$is_ca"
leaf ca-true-below-middle middle "$is_ca"
leaf leaf-pathlen root basicConstraints=CA:FALSE,pathlen:0
version_1 v1 root
version_1 v1-below-middle middle
ec v1-root; issue v1-root v1-root v1-root
leaf below-v1-root v1-root
subject=/CN=localhost; issue cn-only p256 root basicConstraints=CA:FALSE
subject=/CN=localhost; ca namesake-root namesake-root
subject=/CN=localhost; version_1 namesake namesake-root
subject=/CN=localhost; version_1 self-signed-v1 self-signed-v1
leaf self-signed self-signed
leaf self-signed-ca self-signed-ca "$is_ca"
leaf below-leaf plain
leaf below-v1 v1
leaf below-namesake namesake
options='-set_serial -5'; leaf negative-serial root
options='-set_serial 0'; leaf zero-serial root
options="-set_serial 0x$(printf '7f%.0s' $(seq 30))"; leaf long-serial root

# Key usage and extensions.
leaf both-usages root keyUsage=critical,digitalSignature extendedKeyUsage=critical,serverAuth,clientAuth
leaf any-usage root extendedKeyUsage=anyExtendedKeyUsage
leaf client-only root extendedKeyUsage=clientAuth
leaf server-only root extendedKeyUsage=serverAuth
leaf email-only root extendedKeyUsage=emailProtection
leaf encipher-only root keyUsage=keyEncipherment
leaf cert-sign-only root "$is_ca" keyUsage=critical,keyCertSign
ca email-ca root extendedKeyUsage=emailProtection
leaf below-email-ca email-ca
ca no-sign-ca root keyUsage=critical,digitalSignature
leaf below-no-sign-ca no-sign-ca "$is_ca"
leaf critical-policy root "$policy"
leaf critical-netscape root nsCertType=critical,client,server
issue critical-san p256 root subjectAltName=critical,DNS:localhost
leaf unknown-critical root "$unknown"
leaf unknown-optional root 1.3.6.1.4.1.32473.2=ASN1:NULL
ca unknown-critical-ca root "$unknown"
leaf below-unknown-critical-ca unknown-critical-ca "$policy"

# Constraints.
ca policy-ca root "$policy" policyConstraints=critical,requireExplicitPolicy:0 inhibitAnyPolicy=critical,0
leaf with-policy policy-ca "$policy"
leaf without-policy policy-ca
ca names-ca root 'nameConstraints=critical,permitted;DNS:localhost'
leaf permitted-name names-ca "$policy"
issue other-name p256 names-ca subjectAltName=DNS:localhost,DNS:example.org
ca excluding-ca root 'nameConstraints=critical,excluded;DNS:localhost'
leaf excluded-name excluding-ca "$policy"
ca subjects-ca root 'nameConstraints=critical,permitted;dirName:allowed' '[allowed]' O=Allowed
subject=/O=Allowed/CN=permitted-subject; leaf permitted-subject subjects-ca
subject=/O=Other/CN=other-subject; leaf other-subject subjects-ca
ec last-ca; issue last-ca last-ca root "$is_ca,pathlen:0"
leaf ca-true-below-last-ca last-ca "$is_ca"
ca excess-ca last-ca
leaf below-excess-ca excess-ca

# Renewed and cross-signed CAs.
subject=/CN=root; ca rekeyed-root rekeyed-root
subject=/CN=middle; issue cross-middle middle stranger "$is_ca"
subject=/CN=middle; ca rekeyed-middle root
ca identified-root identified-root subjectKeyIdentifier=hash
leaf identified identified-root "$is_ca" subjectKeyIdentifier=hash authorityKeyIdentifier=keyid:always

# Validity periods.
period=2020-2021; leaf expired root
period=2998-2999; leaf future root
period=2020-2021; leaf expired-self-signed expired-self-signed
period=2020-2021; ca expired-ca root
leaf below-expired-ca expired-ca "$policy"

# Algorithms.
for kind in p384 p521 ed25519 rsa2048 rsa4096 rsa1024 p224 pss; do issue "$kind-leaf" "$kind" root "$host" "$policy"; done
for kind in p521 ed25519 rsa2048 rsa8192 rsa1024 pss; do
    issue "$kind-root" "$kind" "$kind-root" "$is_ca"
    leaf "below-$kind" "$kind-root" "$policy"
done
pss='-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen'
options="$pss:digest"; leaf pss-signed rsa2048-root
options="$pss:max"; leaf pss-long-salt rsa2048-root
options="-sha1 $pss:digest"; leaf pss-sha1 rsa2048-root
options=-sha1; leaf sha1 rsa2048-root
options=-md5; leaf md5 rsa2048-root
options=-sha1; ca sha1-ca root
leaf below-sha1-ca sha1-ca "$policy"
issue rsa1024-ca rsa1024 root "$is_ca"
leaf below-rsa1024-ca rsa1024-ca

: >index
for name in ca-true middle; do openssl ca -config ca.conf -cert root.pem -keyfile root.signer -revoke "$name.pem"; done
openssl ca -config ca.conf -cert root.pem -keyfile root.signer -gencrl -crldays 36500 -out crl
publish root.crl crl
