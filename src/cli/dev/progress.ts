import { drawProgress, withProgress } from '../progress.ts';

export interface Progress {
  readonly say: (line: string) => void;
  /** The start is over, so silence is normal from now on. */
  readonly started: () => void;
}

/** Runs a system that writes its steps to `output`. A long step shows that it goes on, unless it waits for the user. */
export function withSteps<T>(output: NodeJS.WritableStream, work: (progress: Progress) => Promise<T>): Promise<T> {
  let [isStarting, waitsForUser] = [true, false];
  const say = (line: string): void => {
    output.write(`${line}\n`);
    waitsForUser = line.startsWith('waiting for ');
  };
  const started = (): void => {
    isStarting = false;
    // The user's command may write to the terminal next.
    drawProgress();
  };
  return withProgress(
    () => (isStarting && !waitsForUser ? 'Still working' : null),
    () => work({ say, started }),
  );
}
