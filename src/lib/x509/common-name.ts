import { children, DerError, expectTag, oidText, readDer, TAG } from '../encoding/der.ts';
import { orNull } from '../errors/base.ts';
import { NAME_OID } from './oids.ts';

const MAX_ATTRIBUTES = 16;

/** The common name in a Name (DER); null unless it has exactly one, as UTF8String or PrintableString in ASCII. */
export function commonNameOf(name: Uint8Array): string | null {
  return orNull(DerError, () => {
    const found = children(readDer(name, TAG.sequence), MAX_ATTRIBUTES)
      .flatMap((set) => children(expectTag(set, TAG.set), MAX_ATTRIBUTES))
      .map((attribute) => children(expectTag(attribute, TAG.sequence), 2))
      .filter(([type]) => oidText(type) === NAME_OID.commonName);
    const value = found.length === 1 ? found[0]?.[1] : undefined;
    if (value?.tag !== TAG.utf8String && value?.tag !== TAG.printableString) return null;
    const text = Buffer.from(value.value).toString('latin1');
    return /^[ -~]+$/.test(text) ? text : null;
  });
}
