import { captureJson } from '../conformance.ts';

/** A recorded SignCert call to an existing KMS and its answer: a certificate chain, or an error. */
export interface RecordedSignCert {
  readonly case: string;
  readonly request: { readonly api_version: number; readonly csr: string; readonly signature: string };
  readonly answer: { readonly certificate_chain?: readonly string[]; readonly error?: string };
}

interface RecordedCall {
  readonly method: string;
}

export const recordedSignCerts: readonly RecordedSignCert[] = captureJson<readonly (RecordedSignCert & RecordedCall)[]>(
  'kms/recorded.json',
).filter(({ method }) => method === 'SignCert');
