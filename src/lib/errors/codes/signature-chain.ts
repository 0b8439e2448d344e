/** Why the signature chain of a derived key is refused (spec/key-release.md section 4). */
export type SignatureChainCode = 'SIGNATURE_CHAIN_MALFORMED' | 'SIGNATURE_CHAIN_MISMATCH';
