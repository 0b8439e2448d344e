import type { Mutants } from '../engine/mutate.ts';
import { callHeaders } from './hpack.ts';
import type { WireCall } from './calls.ts';
import { FLAG, FRAME, frame, frameBytes, PREFACE } from './frames.ts';
import { freshHttp1, http1Signature, mutateLines } from './http1.ts';
import { freshHttp2, http2Signature, inputOf, mutateFrames } from './http2.ts';
import { plainly, type Protocol } from './play.ts';

/** The protocol-specific parts of the fuzzer. */
export interface WireProtocol {
  readonly name: Protocol;
  readonly format: Mutants['target'];
  readonly dictionary: readonly Uint8Array[];
  /** A request that every listener answers with `HEALTHY`. */
  readonly probe: Uint8Array;
  /** Equal for answers of the same kind. */
  signature(answer: Buffer): string;
}

export const HEALTHY = 'SERVING';

const MAX_LENGTH = 1 << 17;
const health: WireCall = {
  method: 'POST',
  path: '/grpc.health.v1.Health/Check',
  headers: [
    ['content-type', 'application/json'],
    ['content-length', '2'],
  ],
  body: Buffer.from('{}'),
};

export const WIRE_PROTOCOLS: Readonly<Record<Protocol, WireProtocol>> = {
  http1: {
    name: 'http1',
    format: { maxLength: MAX_LENGTH, mutators: [freshHttp1, freshHttp1, mutateLines] },
    dictionary: [
      '\r\n',
      '\r\n\r\n',
      ' HTTP/1.1',
      'Content-Length: ',
      'Transfer-Encoding: chunked',
      'Expect: 100-continue',
      '0\r\n\r\n',
      '\u0000',
    ].map((text) => Buffer.from(text)),
    probe: plainly(
      Buffer.from(
        `POST ${health.path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{}`,
      ),
    ),
    signature: http1Signature,
  },
  http2: {
    name: 'http2',
    format: { maxLength: MAX_LENGTH, mutators: [freshHttp2, freshHttp2, mutateFrames] },
    dictionary: [
      PREFACE,
      frameBytes(frame(FRAME.rstStream, 0, 1, Buffer.alloc(4))),
      frameBytes(frame(FRAME.goAway, 0, 0, Buffer.alloc(8))),
      frameBytes(frame(FRAME.ping, 0, 0, Buffer.alloc(8))),
    ],
    probe: inputOf(0, [
      frame(FRAME.settings, 0, 0),
      frame(FRAME.headers, FLAG.endHeaders, 1, Buffer.concat(callHeaders(health))),
      frame(FRAME.data, FLAG.endStream, 1, health.body),
    ]),
    signature: http2Signature,
  },
};
