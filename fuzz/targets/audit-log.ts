import { follow, NO_RECORDS, recordLine } from '../../src/kms/audit/chain.ts';
import { readSegment } from '../../src/kms/audit/segment.ts';
import { LogCheck } from '../../src/kms/audit/verify-log.ts';
import { check, type StructuredMutator, type Target } from '../engine/target.ts';

/** Changes a character, and links all records anew: whoever owns the disk can do that. */
const mutateAndLink: StructuredMutator = (input, random) => {
  const members = [
    ...Buffer.from(input)
      .toString('latin1')
      .matchAll(/^\{"n":\d+,(.*),"hash":"[0-9a-f]{64}"\}$/gm),
  ].map(([, text = '']) => text);
  if (members.length === 0) return null;
  const changed = random.below(members.length);
  const text = members[changed] ?? '';
  const at = random.below(text.length + 1);
  members[changed] =
    text.slice(0, at) + random.pick(['0', '"', 'null', '{}', '[', ',', '\\u0000']) + text.slice(at + 1);
  let end = NO_RECORDS;
  const lines = members.map((member) => {
    const next = recordLine(end, member);
    end = next.end;
    return `${next.line}\n`;
  });
  return Buffer.from(lines.join(''), 'latin1');
};

/** Files of an audit log, whose disk may be somebody else's. */
export const target: Target = {
  maxLength: 1 << 13,
  refusals: new Set(),
  dictionary: ['{"n":1,', ',"hash":"', '"segment":{', '"checkpoint":{', '"kept":', '\0'].map((text) =>
    Buffer.from(text),
  ),
  mutators: [mutateAndLink],
  run: (input) => {
    const bytes = Buffer.from(input);
    const { segment, length, leftover } = readSegment(bytes);
    check(length + leftover <= bytes.length, 'records and what follows them are within the file');
    const log = new LogCheck({ root: null, checkpoints: [], isPartial: false });
    log.file('audit-000000000000001.jsonl', bytes, true);
    const { problems, signedThrough } = log.report();
    check(problems.length > 0 || signedThrough !== null, 'a whole log is signed');
    if (segment === null) return;
    const next = recordLine(segment.end, '"event":"start"');
    check(follow(segment.end, next.line)?.head === next.end.head, 'the log can be continued');
  },
};
