// Names the parts of a machine that keep it from a better TCB status, so that its operator knows what to update.
import { perObject } from '../../lib/async/per-object.ts';
import type { PckExtension } from '../tdx/pck-extension.ts';
import type { TdReport } from '../tdx/quote.ts';
import type { SgxReport } from '../tdx/sgx-report.ts';
import { type ComponentNames, componentNames, type IsvTcbLevel, type TcbInfo, type TcbLevel } from './tcb-info.ts';
import { LEVEL_STATUSES, type TcbJudgement } from './tcb-status.ts';
import { hasModuleIdentity, moduleIdentity } from './tdx-module.ts';

const namesOf = perObject(({ text }: TcbInfo): ComponentNames => componentNames(text));

/** The TDX module, TDX and SGX components and PCESVN that are too low, each as `<name> <has> < <needs>`. */
export function platformBehind(tcbInfo: TcbInfo, pck: PckExtension, report: TdReport | SgxReport): readonly string[] {
  const td = report.kind === 'sgx' ? null : report;
  const identity = td !== null && hasModuleIdentity(tcbInfo, td) ? moduleIdentity(tcbInfo, td) : undefined;
  const names = namesOf(tcbInfo);
  // The TD is judged by the versions at its launch, also after the host has updated them.
  const since = (i: number): string =>
    td?.teeTcbSvn2 && td.teeTcbSvn2[i] !== td.teeTcbSvn[i] ? ` at launch (now ${td.teeTcbSvn2[i]})` : '';
  const lacks = ({ sgxComponents, pceSvn, tdxComponents }: TcbLevel): string[] => [
    ...(td === null ? [] : tdxComponents).flatMap((needed, i) =>
      identity !== undefined && i < 2
        ? []
        : below(`${component('TDX', i, names.tdx)} SVN`, td?.teeTcbSvn[i] ?? 0, needed, since(i)),
    ),
    ...sgxComponents.flatMap((needed, i) => below(`${component('SGX', i, names.sgx)} SVN`, pck.cpuSvn[i] ?? 0, needed)),
    ...below('PCESVN', pck.pceSvn, pceSvn),
  ];
  return [
    ...nearest(identity?.tcbLevels ?? [], ({ isvSvn }) =>
      below('TDX module SVN', td?.teeTcbSvn[0] ?? 0, isvSvn, since(0)),
    ),
    ...nearest(tcbInfo.tcbLevels, lacks),
  ];
}

/** The same for the quoting enclave. */
export function quotingEnclaveBehind(levels: readonly IsvTcbLevel[], svn: number): readonly string[] {
  return nearest(levels, ({ isvSvn }) => below('quoting enclave SVN', svn, isvSvn));
}

/** The end of a message about a TCB; "" when nothing is behind. */
export function behindText(behind: readonly string[]): string {
  return behind.length === 0 ? '' : `; behind: ${behind.join(', ')}`;
}

/** The least that is lacking for the best status of the list, which need not be `UpToDate`. */
function nearest<Level extends TcbJudgement>(
  levels: readonly Level[],
  lacks: (level: Level) => readonly string[],
): readonly string[] {
  const best = LEVEL_STATUSES.find((status) => status !== 'Revoked' && levels.some((level) => level.status === status));
  // Higher levels come first, so of two with as much lacking the later is nearer.
  const ways = levels.filter(({ status }) => status === best).map(lacks);
  return ways.reduce((least, way) => (way.length <= least.length ? way : least), ways[0] ?? []);
}

function below(name: string, has: number, needs: number, note = ''): string[] {
  return has < needs ? [`${name} ${has} < ${needs}${note}`] : [];
}

/** Numbered from 1, as in a PCK certificate. */
function component(kind: 'SGX' | 'TDX', index: number, names: readonly string[]): string {
  const name = names[index] ?? '';
  return `${kind} component ${index + 1}${name === '' ? '' : ` (${name})`}`;
}
