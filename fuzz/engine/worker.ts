// The thread that runs inputs. Another thread supervises it (`supervise.ts`), since an input that hangs blocks this
// one.
import { registerHooks } from 'node:module';
import { parentPort, workerData } from 'node:worker_threads';
import { installCounters } from './coverage.ts';
import { load } from './instrument.ts';
import type { FuzzOrder, FuzzReport } from './messages.ts';
import type { Target } from './target.ts';

installCounters();
registerHooks({ load });

const order = workerData as FuzzOrder;
const tell = (report: FuzzReport): void => parentPort?.postMessage(report);
const { target } = (await import(order.target)) as { readonly target: Target };
// Imported only here, because it loads modules that must be instrumented first.
const { FuzzSession } = await import('./session.ts');
tell({ kind: 'done', summary: await new FuzzSession(target, order, tell).run() });
