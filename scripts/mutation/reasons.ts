// Why no test notices a mutant. A file of reasons has three levels:
//
// src/the/source.ts
//   The reason, which may take several lines.
//     the change, as the command prints it after the line number

export interface Change {
  readonly file: string;
  readonly change: string;
}

/** @returns the changes that have a reason */
export function readReasons(text: string, name: string): Change[] {
  const changes: Change[] = [];
  let file = '';
  let hasReason = false;
  for (const [index, line] of text.split('\n').entries()) {
    const content = line.trim();
    const indent = line.length - line.trimStart().length;
    if (content === '') hasReason = false;
    else if (indent === 0) [file, hasReason] = [content, false];
    else if (indent === 2 && file !== '') hasReason = true;
    else if (indent === 4 && hasReason) changes.push({ file, change: content });
    else throw new Error(`${name}:${index + 1}: indent a reason by 2 spaces below its source, and its changes by 4`);
  }
  return changes;
}

/** @returns the survivors without a reason, and the reasons without a survivor */
export function compareWithReasons<Survivor extends Change>(
  survivors: readonly Survivor[],
  reasons: readonly Change[],
): { unexplained: Survivor[]; unused: Change[] } {
  return {
    unexplained: survivors.filter((survivor) => !isAmong(survivor, reasons)),
    unused: reasons.filter((reason) => !isAmong(reason, survivors)),
  };
}

function isAmong(one: Change, others: readonly Change[]): boolean {
  return others.some(({ file, change }) => file === one.file && change === one.change);
}
