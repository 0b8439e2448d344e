import { certificatesInList } from '../../src/attestation/forms/ingress-list.ts';
import { siteIn } from '../../src/attestation/forms/site.ts';
import { jsonIn } from '../../src/attestation/forms/unwrap.ts';
import { statedData } from '../../src/attestation/verdict/site.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { check, type Target } from '../engine/target.ts';

const FOLDER = 'https://app.example.com/evidences/';

/** What a site says about its TLS keys: the member `site` of a response, or the list of dstack-ingress. */
export const target: Target = {
  maxLength: 1 << 13,
  refusals: new Set(['INPUT_UNREADABLE']),
  dictionary: [
    '{"site":{',
    '"keys":["',
    '"path":["',
    '"size":',
    '"index":',
    '65536',
    'null',
    '  cert-',
    '.pem\n',
    '../',
  ].map((text) => Buffer.from(text)),
  mutators: [mutateJson],
  run: (input) => {
    const site = siteIn(jsonIn(input));
    if (site === null) return checkList(input);
    const { keys, path, index, size } = site;
    check(keys.length <= 32 && path.length <= 16 && index < size && size <= 65_536, 'a statement is within its bounds');
    check(
      [...keys, ...path].every((hash) => hash.length === 32),
      'hashes have 32 bytes',
    );
    const [one, other] = [1, 2].map((byte) => statedData(Uint8Array.of(byte), site).join());
    check(one === '' || one !== other, 'a proof fits one challenge');
  },
};

function checkList(input: Uint8Array): void {
  for (const { name } of certificatesInList(input))
    check(new URL(`./${name}`, FOLDER).href === FOLDER + name && !name.includes('/'), 'a file is in the folder');
  check(!input.includes(0x3a) && !input.includes(0), 'a list has no tag');
}
