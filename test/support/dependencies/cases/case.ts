import type { Fault } from '../fault.ts';
import type { Names } from '../name-servers.ts';
import type { Site } from '../site.ts';

export type Case = (site: Site, names: Names) => Promise<void>;

/** One dependency, which is run once for each fault. */
export type Row = (site: Site, names: Names, fault: Fault) => Promise<void>;

/** Seconds for which callers ask during a fault: longer than a request to a dependency may take. */
export const FAULT_SECONDS = 12;
