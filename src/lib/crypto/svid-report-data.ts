import { taggedReportData } from './report-data.ts';

/**
 * Report data of a request for an X.509-SVID. Under this tag the evidence is useless in an RA-TLS certificate, and
 * evidence from such a certificate is useless here.
 * @param spki 91 bytes DER
 */
export function svidReportData(spki: Uint8Array, challenge: Uint8Array): Uint8Array {
  return taggedReportData('dstack-svid', Buffer.concat([spki, challenge]));
}
