// On a unix socket grpc-java sends the socket's path as `:authority`, and nghttp2 resets such a stream before any of
// our code sees it. Users of java-spiffe cannot set another authority. See docs/design/serving.md.
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { AuthorityMask } from './authority-mask.ts';
import { FRAME_HEADER_BYTES, PREFACE } from './preface.ts';

const SETTINGS = 0x4;
const SETTING_BYTES = 6;
const MAX_CONCURRENT_STREAMS = 0x3;
/** The C core of gRPC also allows no streams, but adds settings of its own, which have numbers from here on. */
const FIRST_PRIVATE_SETTING = 0xf000;
/** grpc-java sends four. */
const MAX_SETTINGS = 16;

/**
 * Recognises grpc-java by its first SETTINGS, which allow the server no streams. The first request would come too late,
 * because gRPC clients send it only when the server's session has begun. Another client that is taken for grpc-java
 * only loses some speed.
 * @param first bytes of a connection, which begin with the HTTP/2 preface
 */
export function isGrpcJava(first: Buffer): boolean | 'incomplete' {
  const start = PREFACE.length + FRAME_HEADER_BYTES;
  if (first.length < start) return 'incomplete';
  const length = first.readUIntBE(PREFACE.length, 3);
  if (first[PREFACE.length + 3] !== SETTINGS || length > MAX_SETTINGS * SETTING_BYTES) return false;
  if (first.length < start + length) return 'incomplete';
  let allowsNoStreams = false;
  for (let at = start; at + SETTING_BYTES <= start + length; at += SETTING_BYTES) {
    const setting = first.readUInt16BE(at);
    if (setting >= FIRST_PRIVATE_SETTING) return false;
    if (setting === MAX_CONCURRENT_STREAMS) allowsNoStreams = first.readUInt32BE(at + 2) === 0;
  }
  return allowsNoStreams;
}

/**
 * The connection of a paused socket, with every authority masked. It is needed until the end, because the client sends
 * the path again whenever other headers have pushed it out of the HPACK table. Each stream closes with the other.
 */
export function withMaskedAuthority(socket: Socket): Duplex {
  const mask = new AuthorityMask();
  const masked = new Duplex({
    read: () => void socket.resume(),
    write: (chunk: Buffer, _, done) => void socket.write(chunk, done),
    final: (done) => void socket.end(done),
    destroy: (_, done) => {
      socket.destroy();
      // The session needs no reason, and may have stopped listening for errors.
      done(null);
    },
  });
  socket.on('data', (chunk: Buffer) => {
    mask.apply(chunk);
    if (!masked.push(chunk)) socket.pause();
  });
  socket.on('end', () => masked.push(null)).on('close', () => masked.destroy());
  return masked;
}
