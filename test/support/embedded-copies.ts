// Finds parts of files inside other files: as they are, as hex, as base64, or in one of these inside another.
const BLOCK = 128; // longer than a digest or a key, also in hex: those are facts, which any file may state
const MAX_DIGEST_TEXT = 100; // a file that holds only a SHA-384 in hex
const MIN_DISTINCT_BYTES = 24; // leaves out padding, and hex text, which is compared after decoding
const MIN_BLOCKS = 4; // unrelated files share less, such as a kernel command line
const MAX_DEPTH = 4;

/** The bytes themselves, and all that they hold in hex or base64. */
function* layers(bytes: Buffer, depth = 0): Generator<Buffer> {
  yield bytes;
  if (depth === MAX_DEPTH) return;
  // Joins the lines of PEM, also inside JSON and URLs, and string literals added together.
  const text = bytes.toString('latin1').replaceAll(/['"] \+\s+['"]|\r?\n *|\\+n|%0A/g, '');
  for (const [run] of text.matchAll(/[A-Za-z0-9+/]+/g)) {
    if (run.length < BLOCK) continue;
    const hex = /[0-9a-f]{128,}/i.exec(run)?.[0];
    const isHex = hex !== undefined && hex.length > run.length * 0.9;
    yield* layers(isHex ? Buffer.from(hex, 'hex') : Buffer.from(run, 'base64'), depth + 1);
  }
}

const prefix = (bytes: Buffer, at: number): number =>
  (bytes.readInt32LE(at) ^ Math.imul(bytes.readInt32LE(at + BLOCK / 2), 0x9e3779b1)) >>> 6;

export class Originals {
  readonly #names = new Map<string, string>();
  /** Originals that may have too few blocks are also looked for whole. */
  readonly #small = new Map<string, Buffer>();
  /** Saves making a string at every offset. */
  readonly #prefixes = new Uint8Array(2 ** 26);

  add(name: string, bytes: Buffer): void {
    if (bytes.length > MAX_DIGEST_TEXT && bytes.length < 2 * MIN_BLOCKS * BLOCK) this.#small.set(name, bytes);
    for (const layer of layers(bytes)) {
      for (let at = 0; at + BLOCK <= layer.length; at += BLOCK) {
        const block = layer.subarray(at, at + BLOCK);
        if (new Set(block).size < MIN_DISTINCT_BYTES) continue;
        this.#names.set(block.toString('latin1'), name);
        this.#prefixes[prefix(block, 0)] = 1;
      }
    }
  }

  /** What `bytes` shares with the originals no longer counts as a copy. */
  allow(bytes: Buffer): void {
    for (const [block] of this.#matches(bytes)) this.#names.delete(block);
    for (const name of this.#whole(bytes)) this.#small.delete(name);
  }

  /** Names of the originals that `bytes` copies from. */
  foundIn(bytes: Buffer): string[] {
    const blocks = new Map(this.#matches(bytes));
    return [...new Set([...this.#whole(bytes), ...(blocks.size < MIN_BLOCKS ? [] : blocks.values())])];
  }

  *#whole(bytes: Buffer): Generator<string> {
    for (const layer of layers(bytes)) for (const [name, small] of this.#small) if (layer.includes(small)) yield name;
  }

  *#matches(bytes: Buffer): Generator<[block: string, name: string]> {
    for (const layer of layers(bytes)) {
      for (let at = 0; at + BLOCK <= layer.length; at += 1) {
        if (this.#prefixes[prefix(layer, at)] === 0) continue;
        const block = layer.toString('latin1', at, at + BLOCK);
        const name = this.#names.get(block);
        if (name !== undefined) yield [block, name];
      }
    }
  }
}
