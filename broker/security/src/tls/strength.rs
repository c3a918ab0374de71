//! The keys and signature algorithms that a certificate may use. Each result continues a sentence about the certificate.

use x509_parser::prelude::{AlgorithmIdentifier, FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::signature_algorithm::SignatureAlgorithm;

const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

const RSA: &str = "1.2.840.113549.1.1.1";
pub(super) const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const EC: &str = "1.2.840.10045.2.1";
/// P-256, P-384 and P-521.
const CURVE_OIDS: [&str; 3] = ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"];
/// Ed25519 and ML-DSA, whose keys and signatures have the same identifier.
const PARAMETERLESS_ALGORITHM_OIDS: [&str; 4] = [
    "1.3.101.112",
    "2.16.840.1.101.3.4.3.17",
    "2.16.840.1.101.3.4.3.18",
    "2.16.840.1.101.3.4.3.19",
];
/// SHA-256, SHA-384 and SHA-512: with RSA, with ECDSA, and as the parameter of RSA-PSS.
const SHA_2_OIDS: [&str; 9] = [
    "1.2.840.113549.1.1.11",
    "1.2.840.113549.1.1.12",
    "1.2.840.113549.1.1.13",
    "1.2.840.10045.4.3.2",
    "1.2.840.10045.4.3.3",
    "1.2.840.10045.4.3.4",
    "2.16.840.1.101.3.4.2.1",
    "2.16.840.1.101.3.4.2.2",
    "2.16.840.1.101.3.4.2.3",
];

/// What is wrong with a public key, if anything.
pub(super) fn key_weakness(key: &SubjectPublicKeyInfo) -> Option<String> {
    let curve = || Some(key.algorithm.parameters.as_ref()?.as_oid().ok()?.to_id_string());
    let found = match key.algorithm.algorithm.to_id_string().as_str() {
        RSA | RSA_PSS => match rsa_bits(&key.subject_public_key.data) {
            Some(bits) if RSA_BITS.contains(&bits) => return None,
            Some(bits) => format!("an RSA key of {bits} bits"),
            None => "a malformed RSA key".to_owned(),
        },
        EC if curve().is_some_and(|it| CURVE_OIDS.contains(&it.as_str())) => return None,
        EC => "a key on a weak or unsupported curve".to_owned(),
        other if PARAMETERLESS_ALGORITHM_OIDS.contains(&other) => return None,
        _ => "an unsupported type of key".to_owned(),
    };
    Some(format!(
        "has {found}; use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"
    ))
}

/// What is wrong with the algorithm that a certificate is signed with, if anything.
pub(super) fn signature_weakness(algorithm: &AlgorithmIdentifier) -> Option<String> {
    let id = match SignatureAlgorithm::try_from(algorithm) {
        Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) => parameters.hash_algorithm_oid().to_id_string(),
        _ => algorithm.algorithm.to_id_string(),
    };
    let found = match id.as_str() {
        id if SHA_2_OIDS.contains(&id) || PARAMETERLESS_ALGORITHM_OIDS.contains(&id) => return None,
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.26" => "SHA-1",
        _ => "a weak or unsupported algorithm",
    };
    Some(format!("is signed with {found}; have it signed with SHA-256"))
}

fn rsa_bits(key: &[u8]) -> Option<usize> {
    let modulus = RSAPublicKey::from_der(key).ok()?.1.modulus;
    let zeros = modulus.iter().position(|byte| *byte != 0)?;
    Some((modulus.len() - zeros) * 8 - modulus[zeros].leading_zeros() as usize)
}
