import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { DSTACK } from '../bin/command.ts';

/** The files of the certificate that `issueCertificate` has made in a folder. */
export const certificateIn = (folder: string) => ({
  cert: join(folder, 'policy-server/service/cert.pem'),
  key: join(folder, 'policy-server/service/key.pem'),
});

/** Runs `dstack policy setup`. Its first run in a folder also makes pins.pem, and the CAs in secrets/policy-ca. */
export function issueCertificate(folder: string, name = '127.0.0.1') {
  mkdirSync(folder, { recursive: true });
  execFileSync(process.execPath, [DSTACK, 'policy', 'setup', name], { cwd: folder });
  return certificateIn(folder);
}
