// @ts-check
// What the KMS demands of request fields beyond their protobuf types.

/** @param {string} count of bytes, as in a regular expression */
const bytes = (count) => ({ pattern: `^(0x)*([0-9a-fA-F]{2}){${count}}$` });

/**
 * JSON Schema keywords by message and field. Each of these fields is also required.
 * @type {Readonly<Record<string, Readonly<Record<string, object>>>>}
 */
export const CONSTRAINTS = {
  'dstack.kms.v1.AppId': { app_id: bytes('20') },
  'dstack.kms.v1.BindSessionRequest': { attestation: {} },
  'dstack.kms.v1.GetKeyRequest': { name: { minLength: 1, maxLength: 256 } },
  'dstack.kms.v1.GetSessionEvidenceRequest': { nonce: bytes('16,64') },
  'dstack.kms.v1.SignCertRequest': { api_version: { minimum: 1, maximum: 2 }, csr: {}, signature: {} },
};
