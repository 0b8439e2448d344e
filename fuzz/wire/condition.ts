import { readdirSync, readlinkSync } from 'node:fs';
import { liveBytes } from '../engine/heap.ts';
import type { Condition } from './kinds.ts';

/** Reports the condition of this process whenever the parent asks, and exits with the parent. */
export function answerHow(): void {
  process.on('disconnect', () => process.exit());
  process.on('message', () => process.send?.(condition()));
}

function condition(): Condition {
  const live = liveBytes();
  const open = readdirSync('/proc/self/fd').map(targetOf);
  return {
    sockets: open.filter((target) => target.startsWith('socket:')).length,
    descriptors: open.length,
    live,
    resident: process.memoryUsage.rss(),
  };
}

/** The target of a descriptor's link; '' for the descriptor used to read the folder itself. */
function targetOf(descriptor: string): string {
  try {
    return readlinkSync(`/proc/self/fd/${descriptor}`);
  } catch {
    return '';
  }
}
