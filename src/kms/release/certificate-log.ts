import type { IssuedCertificate, ReleaseLog } from './release-log.ts';
import type { Log } from '../../lib/log/log.ts';
import { printable } from '../../lib/encoding/printable.ts';

/** A certificate with more names gets several log lines, so that no line is too long and no name is left out. */
const NAMES_PER_LINE = 32;

/** Logs who got which certificate. The log is the only way to find a misused one: certificates cannot be revoked. */
function certificateLog(log: Log): (certificate: IssuedCertificate) => void {
  return ({ subject, names, validity, ...certificate }) => {
    const fields = {
      ...certificate,
      subject: printable(subject),
      notBefore: isoTime(validity.notBefore),
      notAfter: isoTime(validity.notAfter),
    };
    for (let at = 0; at === 0 || at < names.length; at += NAMES_PER_LINE) {
      log.info({ ...fields, names: names.slice(at, at + NAMES_PER_LINE) }, 'certificate signed');
    }
  };
}

function isoTime(seconds: number): string {
  return new Date(seconds * 1000).toISOString();
}

/** Certificates are in the log of the process too: it is often the one that people search. */
export function withCertificateLog(audit: ReleaseLog, log: Log): ReleaseLog {
  const logCertificate = certificateLog(log);
  return {
    append: async (release) => {
      await audit.append(release);
      if (release.certificate !== undefined) logCertificate(release.certificate);
    },
  };
}
