import type { RandomSource, StructuredMutator } from '../engine/target.ts';
import { anyCall } from './calls.ts';
import { FLAG, FRAME, type Frame, frame, frameBytes, number32, parseFrames, PREFACE } from './frames.ts';
import { headerBlock } from './hpack.ts';
import { signatureOfText } from './http1.ts';

const STREAMS = [0, 1, 2, 3, 5, 0x7fff_ffff, 0x8000_0001];
const ERROR_CODES = [0, 1, 2, 3, 7, 8, 11, 13, 0xffff_ffff];
const INCREMENTS = [0, 1, 65_535, 0x7fff_ffff, 0xffff_ffff];
/** SETTINGS by number: table size, push, streams, window, frame size, header list, CONNECT, and some unknown ones. */
const SETTINGS = [1, 2, 3, 4, 5, 6, 8, 9, 0x00ff, 0xffff];
const SETTING_VALUES = [
  0, 1, 2, 100, 16_383, 16_384, 65_535, 0xff_ffff, 0x100_0000, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff,
];

/** The frames of a client's next action; `stream` is the id of the next stream it would open. */
type Action = (random: RandomSource, stream: number) => Frame[];

const request: Action = (random, stream) => {
  const call = anyCall(random);
  const block = headerBlock(call, random);
  const last = call.body.length === 0 ? FLAG.endStream : 0;
  const body = call.body.length === 0 ? [] : data(call.body, stream, random);
  return [...headers(block, stream, last, random), ...body];
};

function headers(block: Uint8Array, stream: number, flags: number, random: RandomSource): Frame[] {
  switch (random.below(6)) {
    case 0: {
      const cut = random.below(block.length + 1);
      const more = Array.from({ length: random.pick([0, 1, 300]) }, () => frame(FRAME.continuation, 0, stream));
      return [
        frame(FRAME.headers, flags, stream, block.subarray(0, cut)),
        ...more,
        frame(FRAME.continuation, FLAG.endHeaders, stream, block.subarray(cut)),
      ];
    }
    case 1: {
      const padding = random.pick([0, 1, 200]);
      return [
        frame(
          FRAME.headers,
          flags | FLAG.endHeaders | FLAG.padded,
          stream,
          Buffer.concat([Uint8Array.of(random.pick([padding, 255])), block, Buffer.alloc(padding)]),
        ),
      ];
    }
    case 2:
      return [
        frame(
          FRAME.headers,
          flags | FLAG.endHeaders | FLAG.priority,
          stream,
          Buffer.concat([number32(random.pick([0, stream, 0x8000_0001])), Uint8Array.of(15), block]),
        ),
      ];
    default:
      return [frame(FRAME.headers, flags | FLAG.endHeaders, stream, block)];
  }
}

function data(body: Uint8Array, stream: number, random: RandomSource): Frame[] {
  const end = random.below(6) === 0 ? 0 : FLAG.endStream;
  const trailers =
    random.below(8) === 0
      ? [
          frame(
            FRAME.headers,
            FLAG.endHeaders | FLAG.endStream,
            stream,
            headerBlock({ method: 'POST', path: '/', headers: [], body }, random),
          ),
        ]
      : [];
  const size = 1 + random.below(Math.min(16_384, body.length));
  const frames: Frame[] = [];
  for (let at = 0; at < body.length && frames.length < 100; at += size) {
    const part = body.subarray(at, at + size);
    const last = at + size >= body.length && trailers.length === 0 ? end : 0;
    frames.push(
      random.below(6) === 0
        ? frame(FRAME.data, last | FLAG.padded, stream, Buffer.concat([Uint8Array.of(3), part, Buffer.alloc(3)]))
        : frame(FRAME.data, last, stream, part),
    );
  }
  return [...frames, ...trailers];
}

const settings: Action = (random) => {
  const pairs = Array.from({ length: random.pick([0, 1, 2, 5, 40]) }, () =>
    Buffer.concat([Uint8Array.of(0, random.pick(SETTINGS) & 0xff), number32(random.pick(SETTING_VALUES))]),
  );
  return [
    frame(
      FRAME.settings,
      random.pick([0, 0, 0, FLAG.ack]),
      random.pick([0, 0, 0, 1]),
      Buffer.concat([...pairs, Buffer.alloc(random.pick([0, 0, 0, 1]))]),
    ),
  ];
};

const ACTIONS: readonly Action[] = [
  request,
  request,
  request,
  settings,
  (random, stream) => [
    ...request(random, stream),
    frame(FRAME.rstStream, 0, stream, number32(random.pick(ERROR_CODES))),
  ],
  // Streams opened and reset, over and over.
  (random, stream) => {
    const once = [...request(random, stream), frame(FRAME.rstStream, 0, stream, number32(8))];
    return Array.from({ length: random.pick([3, 3, 150]) }, (_, i) =>
      once.map((each) => ({ ...each, stream: stream + 2 * i })),
    ).flat();
  },
  (random) => [frame(FRAME.rstStream, 0, random.pick(STREAMS), Buffer.alloc(random.pick([3, 4, 5])))],
  (random) => [
    frame(FRAME.ping, random.pick([0, FLAG.ack]), random.pick([0, 0, 1]), Buffer.alloc(random.pick([8, 8, 7, 9, 0]))),
  ],
  (random) => [
    frame(
      FRAME.goAway,
      0,
      random.pick([0, 0, 1]),
      Buffer.concat([
        number32(random.pick(STREAMS)),
        number32(random.pick(ERROR_CODES)),
        Buffer.alloc(random.below(40)),
      ]),
    ),
  ],
  (random) => [frame(FRAME.windowUpdate, 0, random.pick(STREAMS), number32(random.pick(INCREMENTS)))],
  (random) => [
    frame(
      FRAME.priority,
      0,
      random.pick(STREAMS),
      Buffer.concat([number32(random.pick(STREAMS)), Buffer.alloc(random.pick([1, 1, 0]))]),
    ),
  ],
  (random) => [frame(FRAME.pushPromise, FLAG.endHeaders, random.pick(STREAMS), number32(random.pick(STREAMS)))],
  (random) => [frame(FRAME.continuation, random.pick([0, FLAG.endHeaders]), random.pick(STREAMS), Uint8Array.of(0x82))],
  (random) => [
    frame(
      random.pick([FRAME.altSvc, FRAME.origin, 0x10, 0xff]),
      random.below(256),
      random.pick(STREAMS),
      Buffer.alloc(random.pick([0, 4, 16_384, 16_385])),
    ),
  ],
  (random) => [
    frame(
      FRAME.data,
      random.pick([0, FLAG.endStream, FLAG.padded]),
      random.pick(STREAMS),
      Buffer.alloc(random.pick([0, 1, 1000]), 0xff),
    ),
  ],
];

/** With these a client on a unix socket is taken for grpc-java, and its bytes take another way. */
const NO_STREAMS = frame(FRAME.settings, 0, 0, Uint8Array.of(0, 3, 0, 0, 0, 0));

/** A connection of one to eight actions, two thirds of them with a valid start. Ignores its input. */
export const freshHttp2: StructuredMutator = (_input, random) => {
  const frames = random.pick([[frame(FRAME.settings, 0, 0)], [NO_STREAMS], settings(random, 1)]);
  let stream = 1;
  for (let left = 1 + random.below(8); left > 0; left--) {
    const next = random.pick(ACTIONS)(random, stream);
    frames.push(...next);
    stream =
      Math.max(stream, ...next.map((each) => (each.stream < 0x1_0000 ? each.stream : 0))) + random.pick([1, 2, 2, 2]);
    stream |= 1;
  }
  return inputOf(random.below(256), frames);
};

/** Removes, repeats or moves frames, or changes their type, flags or stream, with right or wrong lengths. */
export const mutateFrames: StructuredMutator = (input, random) => {
  const bytes = Buffer.from(input.subarray(1));
  if (!bytes.subarray(0, PREFACE.length).equals(PREFACE)) return null;
  const { frames, rest } = parseFrames(bytes.subarray(PREFACE.length));
  if (frames.length === 0) return null;
  const at = random.below(frames.length);
  const [chosen] = frames.splice(at, 1);
  if (chosen === undefined) return null;
  const changed = random.pick<() => Frame[]>([
    () => [],
    () => Array.from({ length: random.pick([2, 2, 3, 200]) }, () => chosen),
    () => [{ ...chosen, type: random.below(14) }],
    () => [{ ...chosen, flags: chosen.flags ^ (1 << random.below(8)) }],
    () => [{ ...chosen, stream: random.pick(STREAMS) }],
    () => [{ ...chosen, payload: chosen.payload.subarray(0, random.below(chosen.payload.length + 1)) }],
    () => [chosen, ...random.pick(ACTIONS)(random, chosen.stream + 2)],
  ])();
  frames.splice(random.pick([at, random.below(frames.length + 1)]), 0, ...changed);
  return Buffer.concat([inputOf(input[0] ?? 0, frames), rest]);
};

export function inputOf(delivery: number, frames: readonly Frame[]): Uint8Array {
  return Buffer.concat([Uint8Array.of(delivery), PREFACE, ...frames.map((each) => frameBytes(each))]);
}

/**
 * Identifies a kind of answer by types and flags of frames, error codes, the first bytes of header blocks (the status),
 * and the texts of refusals.
 */
export function http2Signature(answer: Buffer): string {
  const { frames } = parseFrames(answer);
  const seen = frames.map(({ type, flags, payload }) => {
    const error =
      type === FRAME.rstStream
        ? payload.subarray(0, 4)
        : type === FRAME.goAway
          ? payload.subarray(4, 8)
          : type === FRAME.headers
            ? payload.subarray(0, 4)
            : [];
    return `${type}.${flags}.${Buffer.from(error).toString('hex')}`;
  });
  return [...new Set(seen)].sort().join(' ') + signatureOfText(answer, /$^/g);
}
