export const SPEAKS_NO_TLS = 'it speaks no TLS, like a KMS that waits for Bootstrap or Onboard';

/** True if the error or one of its causes says that the server answered a TLS handshake in plain text. */
export function speaksNoTls(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const code = String(Reflect.get(error, 'code'));
  // When a write fails, Node has one code for all errors of TLS, and OpenSSL's reason in the text alone.
  const reason = code === 'EPROTO' ? error.message : code;
  return /wrong.version.number|packet.length.too.long/i.test(reason) || speaksNoTls(error.cause);
}
