/** The answer of a quote generation service, without its frame (notes/attestation.md section 1.3). */
export function quoteResponse(quote: Uint8Array): Buffer {
  const header = Buffer.alloc(24);
  header.writeUInt16LE(1, 0);
  header.writeUInt32LE(1, 4);
  header.writeUInt32LE(header.length + quote.length, 8);
  header.writeUInt32LE(quote.length, 20);
  return Buffer.concat([header, quote]);
}
