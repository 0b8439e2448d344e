// The age format (age-encryption.org/v1). Errors of the library can quote a secret key, so they are never passed on.
import { buffer } from 'node:stream/consumers';

/** Loaded on first use: most KMSs make no backups. */
const library = () => import('age-encryption');

export interface AgeKey {
  /** Secret. */
  readonly identity: string;
  readonly recipient: string;
}

/** A hybrid key (ML-KEM-768 and X25519), since recorded traffic is valuable for as long as the root is. */
export async function generateAgeKey(): Promise<AgeKey> {
  const { generateHybridIdentity, identityToRecipient } = await library();
  const identity = await generateHybridIdentity();
  return { identity, recipient: await identityToRecipient(identity) };
}

/** null if `identity` is not a secret key. */
export async function readAgeKey(identity: string): Promise<AgeKey | null> {
  const { identityToRecipient } = await library();
  try {
    return { identity, recipient: await identityToRecipient(identity) };
  } catch {
    return null;
  }
}

/**
 * @param stanzas arguments of more stanzas in the header, which are public and wrap no key
 * @returns an age file in ASCII armor
 */
export async function ageEncrypt(
  recipient: string,
  plaintext: Uint8Array,
  stanzas: readonly string[][] = [],
): Promise<string> {
  const { Encrypter, Stanza, armor } = await library();
  const encrypter = new Encrypter();
  encrypter.addRecipient(recipient);
  for (const stanza of stanzas)
    encrypter.addRecipient({ wrapFileKey: () => [new Stanza([...stanza], new Uint8Array())] });
  // Given bytes in place of a stream, the library loads all of Node's fetch. Every start encrypts, to check the holders.
  return armor.encode(await buffer(await encrypter.encrypt(ReadableStream.from([plaintext]))));
}

/** null if the file is damaged, or for another key. */
export async function ageDecrypt({ identity }: AgeKey, armored: string): Promise<Uint8Array | null> {
  const { Decrypter, armor } = await library();
  try {
    const decrypter = new Decrypter();
    decrypter.addIdentity(identity);
    return await decrypter.decrypt(armor.decode(armored));
  } catch {
    return null;
  }
}
