// Seeded policies in the layouts in which people and programs save them, and seeded changes of those.
import { Draws } from '../../bench/users/bench.ts';
import type { ChangedValue } from '../../src/cli/policy/edited-text.ts';
import { isJsonObject } from '../../src/lib/encoding/json-fields.ts';

const idOf = (number: number): string => `a${number}`.padEnd(20, 'b').repeat(2);

export class PolicyTexts {
  readonly #draws: Draws;
  /** The names in `apps`. Some are malformed, or spell the id of another. */
  readonly names: readonly string[];

  constructor(seed: number) {
    this.#draws = new Draws(String(seed));
    this.names = Array.from({ length: this.#draws.between(0, 30) }, (_, at) =>
      this.#sometimes(12) ? this.#oneOf(`0x${idOf(at + 1).toUpperCase()}`, `}"\\,${at}é`, String(at)) : idOf(at),
    );
  }

  text(): string {
    const members = Object.entries({
      apps: Object.fromEntries(this.names.map((name) => [name, this.#entry()])),
      revision: 7,
      osImages: [this.#hash()],
      kms: { mrAggregated: [this.#hash()], allowAnyDevice: true },
      rootEpochs: [{ k256Pubkey: '02', caPubkey: '01' }],
      gatewayAppId: '"apps": {\\',
    }).filter(([name]) => !this.#sometimes(name === 'apps' ? 20 : 4));
    const turn = this.#draws.between(0, members.length);
    const json = Object.fromEntries([...members.slice(turn), ...members.slice(0, turn)]);
    const tidy = (indent: string): string => `${JSON.stringify(json, null, indent)}\n`;
    const text = this.#sometimes(2) ? tidy(this.#oneOf('  ', '    ', '\t', '')) : this.#untidy(json);
    return text.replaceAll('\n', this.#oneOf('\n', '\n', '\r\n', '\r'));
  }

  changes(): ChangedValue[] {
    return Array.from({ length: this.#oneOf(1, 2, 3, 20) }, () => {
      const name = this.#sometimes(2) ? idOf(this.#draws.between(40, 50)) : this.#oneOf(idOf(0), ...this.names);
      return this.#oneOf<ChangedValue>(
        { path: ['apps', name, 'composeHashes'], value: [this.#hash(), this.#hash()] },
        { path: ['apps', name, 'allowAnyDevice'], value: true },
        { path: ['apps', name, 'rootEpoch'], value: this.#oneOf(0, 1, undefined) },
        { path: ['apps', name], value: this.#oneOf(undefined, this.#entry()) },
        this.#oneOf<ChangedValue>(
          { path: ['revision'], value: this.#oneOf(8, undefined) },
          { path: ['lineage'], value: '8:01234567' },
          { path: ['kms', 'platforms'], value: ['tdx'] },
          { path: ['osImages'], value: undefined },
          { path: ['rootEpochs'], value: [] },
        ),
      );
    });
  }

  #entry(): unknown {
    if (this.#sometimes(15))
      return this.#oneOf<unknown>(null, 5, {}, { launchTickets: null }, { composeHashes: ['1'] });
    const extras = this.#oneOf<object>({}, {}, { rootEpoch: 0 }, { identityNames: ['db'] }, { declaredKeys: ['}]"'] });
    return { composeHashes: [this.#hash()], allowAnyDevice: true, ...extras };
  }

  /** Every gap is drawn, so entries share lines, and commas begin some. */
  #untidy(json: unknown): string {
    const gap = (): string => this.#oneOf('', '', ' ', '\n', '\n  ', '\n\t', ' \n\n    ');
    const list = (items: readonly string[]): string => items.map((item) => gap() + item + gap()).join(',');
    if (Array.isArray(json)) return `[${list(json.map((item) => this.#untidy(item)))}]`;
    if (!isJsonObject(json)) return JSON.stringify(json);
    const nameOf = (name: string): string => JSON.stringify(name).replace('a', this.#oneOf('a', 'a', '\\u0061'));
    return `{${list(Object.entries(json).map(([name, value]) => `${nameOf(name)}${gap()}:${gap()}${this.#untidy(value)}`))}}`;
  }

  #hash(): string {
    return String(this.#draws.between(1, 9)).repeat(64);
  }

  #sometimes(oneIn: number): boolean {
    return this.#draws.between(1, oneIn) === 1;
  }

  #oneOf<T>(...choices: readonly T[]): T {
    return choices[this.#draws.between(0, choices.length - 1)] as T;
  }
}
