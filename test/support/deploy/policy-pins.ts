import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { certificate, extension, testKey } from '../mini-ca.ts';

const YEAR = 365 * 86_400;

function authority(subject: string): string {
  const notAfter = Math.floor(Date.now() / 1000) + 10 * YEAR;
  return certificatePem(certificate({ subject, key: testKey(subject), notAfter, extensions: [extension.ca()] }).der);
}

/** As one line of a TOML string. */
export const escaped = (pem: string): string => pem.replaceAll('\n', '\\n');

export const SPARE_PIN = escaped(authority('spare policy CA'));
/** For `core.auth_api.webhook.ca`, where no service is asked. */
export const POLICY_PINS = escaped(authority('policy CA')) + SPARE_PIN;
