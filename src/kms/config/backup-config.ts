import { z } from 'zod';
import { FormatError } from '../../lib/errors/format-error.ts';
import { textValue } from '../../lib/config/values.ts';

/** The checksum is verified at start, by encrypting to the key. */
const recipient = textValue((text) => {
  if (/AGE-SECRET-KEY-/i.test(text))
    throw new FormatError('is a secret key: replace that key, and give the output of age-keygen -y');
  if (!/^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]{1952})$/.test(text.trim()))
    throw new FormatError('must be an age public key, age1… or age1pq1…; SSH and plugin keys are not supported');
  return text.trim();
});

const holder = z.strictObject({
  /** The holder's name. */
  name: z
    .string()
    .trim()
    .min(1)
    .max(64)
    .regex(/^\P{C}*$/u, 'must have no control characters'),
  /** The holder's public age key. */
  recipient,
});

/** `core.backup` of the KMS: any `threshold` of the holders together can recover the root keys. */
export const backupTable = z
  .strictObject({
    /** How many holders together can recover the root, at least 2. */
    threshold: z.number().int().min(2),
    /** 2 to 16 holders. */
    holders: z.array(holder).min(2).max(16),
  })
  .superRefine(({ threshold, holders }, context) => {
    if (threshold > holders.length)
      context.addIssue({ code: 'custom', path: ['threshold'], message: `exceeds the ${holders.length} holders` });
    for (const key of ['name', 'recipient'] as const)
      for (const [at, entry] of holders.entries())
        if (holders.slice(0, at).some((other) => other[key] === entry[key]))
          context.addIssue({
            code: 'custom',
            path: ['holders', at, key],
            message: 'is also that of an earlier holder',
          });
  });
