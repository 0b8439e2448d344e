const SILENT_MS = 3_000;

export interface Progress {
  readonly say: (line: string) => void;
  /** The start is over, so silence is normal from now on. */
  readonly started: () => void;
}

/** Writes lines. A terminal also gets one for each three silent seconds, unless the last line waits for the user. */
export function progressOn(output: { readonly isTTY?: boolean; write(text: string): unknown }): Progress {
  let isStarting = output.isTTY === true;
  let timer: NodeJS.Timeout | undefined;
  const say = (line: string): void => {
    output.write(`${line}\n`);
    clearTimeout(timer);
    if (isStarting && !line.startsWith('waiting for ')) timer = setTimeout(say, SILENT_MS, 'still working …').unref();
  };
  const started = (): void => {
    isStarting = false;
    clearTimeout(timer);
  };
  return { say, started };
}
