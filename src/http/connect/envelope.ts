import { invalidArgument, ServiceError } from '../../lib/errors/service-error.js';

/** A flag byte and a 32-bit length stand before each message of gRPC and gRPC-Web. */
export const ENVELOPE_BYTES = 5;

export function envelope(message: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(ENVELOPE_BYTES + message.length);
  bytes.set(message, ENVELOPE_BYTES);
  return fillEnvelope(bytes);
}

/** Writes the flag and the length into the room that was left before a message. */
export function fillEnvelope(bytes: Buffer): Buffer {
  bytes[0] = 0;
  bytes.writeUInt32BE(bytes.length - ENVELOPE_BYTES, 1);
  return bytes;
}

/**
 * The one message of a unary request.
 * @param decompress null when the request names no encoding
 * @throws ServiceError with the status that gRPC prescribes: NOT_FOUND is UNIMPLEMENTED there
 */
export function onlyMessage<T>(body: Uint8Array, decompress: ((bytes: Uint8Array) => T) | null): Uint8Array | T {
  if (body.length === 0) throw new ServiceError('NOT_FOUND', 'protocol error: missing input message for unary method');
  const size = body.length < ENVELOPE_BYTES ? 0 : Buffer.prototype.readUInt32BE.call(body, 1);
  if (body.length < ENVELOPE_BYTES + size) throw invalidArgument('protocol error: incomplete envelope');
  if (body.length > ENVELOPE_BYTES + size)
    throw new ServiceError('NOT_FOUND', 'protocol error: received extra input message for unary method');
  const message = body.subarray(ENVELOPE_BYTES);
  if (body[0] === 0) return message;
  if (body[0] !== 1) throw invalidArgument(`protocol error: unknown flags ${body[0]} of an envelope`);
  if (decompress === null)
    throw new ServiceError('INTERNAL_ERROR', 'protocol error: a compressed message without grpc-encoding');
  return decompress(message);
}
