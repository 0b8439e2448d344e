import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { AppRules, PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { readManifest } from '../shared/development/folder.ts';
import { APP_COMPOSE, plainHex, readAppCompose, readExpectIn } from '../shared/project/project.ts';
import { table } from '../table.ts';

/** An empty one of these allows nothing. Other empty lists are the default. */
const SHOWN_EMPTY = new Set([
  'composeHashes',
  'mrAggregated',
  'declaredKeys',
  'tokenAudiences',
  'launchTickets',
  'platforms',
  'gcpProjects',
]);

/** A policy file for people. Fields keep their names, since those are what a person edits. */
export async function overview(path: string, { general, kms, apps }: PolicyParts, revision: number): Promise<string[]> {
  // Names are a courtesy: a damaged file elsewhere must not hide the policy.
  const found = await Promise.allSettled([projectName(), developmentNames(path)]);
  const names = new Map(found.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])));
  const entries = [...(apps ?? [])].map(([id, rules]) =>
    section(
      `Application ${id}${names.has(id) ? `: ${names.get(id)}` : ''}`,
      typeof rules === 'string' ? { refused: 'its entry has a mistake' } : flattened(rules),
    ),
  );
  return [
    `Policy in ${path}${revision === 0 ? '' : `, revision ${revision}`}`,
    ...section('Every machine', { ...general }),
    ...section('KMSs, which get the root keys', kms ?? {}),
    ...(entries.length === 0 ? ['', 'No application gets keys.'] : entries.flat()),
  ];
}

/** These epochs become text, because 0 is not their default. */
function flattened({ rootEpoch, leak, ...rest }: AppRules): object {
  return {
    ...rest,
    rootEpoch: String(rootEpoch ?? ''),
    'leak.appEpoch': String(leak?.appEpoch ?? ''),
    'leak.composeHashes': leak?.composeHashes ?? [],
  };
}

function section(title: string, rules: object): string[] {
  const rows = Object.entries(rules).flatMap(([field, value]: [string, unknown]) => {
    if (value === null || value === '' || value === 0) return [];
    const texts = [value].flat().map((one) => (typeof one === 'string' ? one : JSON.stringify(one)));
    if (texts.length === 0 && SHOWN_EMPTY.has(field)) return [[field, '(none)']];
    return texts.map((text, at) => [at === 0 ? field : '', text]);
  });
  return ['', title, ...table(rows)];
}

type Name = readonly [appId: string, name: string];

async function projectName(): Promise<Name[]> {
  const { appId } = readExpectIn('.');
  return appId === undefined ? [] : [[plainHex(appId), `${readAppCompose(APP_COMPOSE).name} (./${APP_COMPOSE})`]];
}

async function developmentNames(path: string): Promise<Name[]> {
  const directory = dirname(realpathSync(path));
  if (!existsSync(join(directory, 'system.json'))) return [];
  const { appId = '', applications = {}, settings } = readManifest(directory);
  const generated = Object.keys(settings['policy.json']?.['apps'] ?? {});
  // A later name replaces an earlier one.
  return [
    ...generated.map((id): Name => [id, 'built into dstack dev']),
    [appId, 'built into dstack dev, which runs it without --compose'],
    ...Object.entries(applications).map(([file, app]): Name => [app.appId, `${app.name} (${file})`]),
  ];
}
