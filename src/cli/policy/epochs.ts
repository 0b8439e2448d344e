import type { CommandResult } from '../command-result.ts';
import { LOSE_MUTUAL_TLS } from '../delayed-effects.ts';
import { endStays, entryOf, markLeaked, partOf, refused, setAppEpoch, stayFields } from './changes.ts';
import { stepsAfter } from '../shared/project/new-keys.ts';
import { firstSafeEpochOf, shownRoot } from './command.ts';
import { editKeys } from './new-keys.ts';
import { announcedPlace, type PolicyOptions, usage } from './options.ts';
import { edit, type EditResult } from './run-edit.ts';
import type { PolicyDocument } from './document.ts';
import { loadPolicy } from './edit.ts';
import { hasAllowedUnder, pastOfApp, readPast, versionsEverOf } from './past.ts';

type AppOptions = PolicyOptions & { readonly appId: string };

const KEEP_STAY = 'Keep the stay';

export function stay(options: PolicyOptions): Promise<CommandResult> {
  const { appId, rootEpoch: named } = options;
  const change = (policy: PolicyDocument): string[] => {
    const { current, isPending, shown } = rootsOf(policy);
    const epoch = named ?? current;
    if (epoch > current) throw usage(`root epoch ${epoch} is later than the current one, ${current}`);
    const replaces = appId !== undefined && named !== undefined;
    const fields = (appId === undefined ? stayFields(policy) : [[...entryOf(policy, appId).path, 'rootEpoch']]).filter(
      (field) => policy.get(field) === undefined || (replaces && policy.get(field) !== epoch),
    );
    if (fields.length > 0 && named === undefined && current > 0 && !isPending)
      throw usage(
        `root epoch ${current} is active already, and the file does not say which root the guests booted under: give --root-epoch ${current - 1} if they have not moved, or else --root-epoch ${current}. If only some have moved, name each application with --app-id`,
      );
    // A gateway that pins the earlier root would not survive the restart that these guests need. After a leak it must
    // move instead.
    const hasLeaked = epoch < firstSafeEpochOf(options);
    const gateway = (epoch < shown && !hasLeaked ? policy.apps(gatewayOf(policy)) : [])
      .map((entry) => [...entry, 'rootEpoch'])
      .filter((field) => policy.get(field) === undefined);
    for (const field of [...fields, ...gateway]) policy.set(field, epoch);
    const notes = [`A stay on root epoch ${epoch} lasts until \`dstack policy move\` ends it.`];
    if (gateway.length > 0)
      notes.push(
        `The gateway stays too. If that root has leaked, end its stay with \`dstack policy move --app-id ${gatewayOf(policy)} --fresh-disk\`.`,
      );
    if (epoch < shown)
      notes.push(
        `A KMS that has left root epoch ${epoch} refuses this stay until you confirm it, and its usual address then shows that root again.`,
        `So first restart each guest or gateway that pins root epoch ${shown}, with kms_urls like https://root-${shown}.<name of the KMS>:<port>. \`dstack kms epochs\` names them.`,
        `Then run \`dstack kms epochs rollback --root-epoch ${epoch}\` on every replica. Restart the gateway after that, unless that root has leaked: no later gateway accepts its guests.`,
      );
    return notes;
  };
  return editKeys(options, change, KEEP_STAY);
}

export function move(options: AppOptions): Promise<CommandResult> {
  const change = (policy: PolicyDocument): string[] => {
    const { path, rules } = entryOf(policy, options.appId);
    if (rules.rootEpoch === undefined) return [];
    const { current, isPending, shown: before } = rootsOf(policy);
    if (rules.rootEpoch < current - 1)
      throw refused(
        `this application stays on root epoch ${rules.rootEpoch}, and the file does not say which of the later roots its guests pin: name that one with \`dstack policy stay --app-id ${options.appId} --root-epoch <epoch>\`. If it is the current one, ${current}, repeat this command afterwards`,
      );
    policy.set([...path, 'rootEpoch'], undefined);
    const { shown } = rootsOf(policy);
    if (rules.rootEpoch >= current)
      return [
        'This application gets the next root as soon as that is activated.',
        `From then on, its dstack guests that pin root epoch ${current} no longer boot.`,
      ];
    const notes = [`The dstack guests of this application now boot only under root epoch ${current}.`];
    if (isPending) notes.push('A later root is registered. Its activation changes the keys of this application again.');
    if (shown > before)
      notes.push(
        `This ends the last stay on root epoch ${before}. The usual address of the KMS now shows root epoch ${shown}, and only \`dstack kms epochs rollback\` undoes that.`,
        `If you have a gateway that pins a later root, restart it to end its trust in root epoch ${before}.`,
      );
    if (shown < current)
      notes.push(
        `Other applications stay on root epoch ${shown}, so this one needs kms_urls like https://root-${current}.<name of the KMS>:<port>.`,
      );
    return notes;
  };
  return editKeys(options, change, KEEP_STAY);
}

export function moveAll(options: PolicyOptions): Promise<CommandResult> {
  const change = (policy: PolicyDocument): string[] => {
    endStays(policy);
    return [`All dstack guests now boot only under the current root, which is root epoch ${rootsOf(policy).current}.`];
  };
  return editKeys(options, change, KEEP_STAY);
}

export function appEpoch(options: AppOptions & { readonly to: number }): Promise<CommandResult> {
  return editKeys(options, (policy) => {
    setAppEpoch(policy, options.appId, options.to);
    return [
      'Instances get the new keys when they restart. Every allowed version can still ask for the earlier ones.',
      ...stepsAfter(options),
    ];
  });
}

export async function leaked(options: AppOptions & { readonly to?: number }): Promise<EditResult> {
  const place = announcedPlace(options);
  const app = (await loadPolicy(place)).review().parts.apps?.get(options.appId);
  const current = typeof app === 'object' ? app.currentAppEpoch : 0;
  const past = pastOfApp(await readPast(place), options.appId);
  const next = 1 + Math.max(current, past.highestAppEpoch);
  const to = options.to ?? next;
  if (hasAllowedUnder(past, to))
    throw refused(
      `the history has a version that could get the keys of app epoch ${to}, so the new one must be later: for a new leak, give --to ${next}`,
    );
  let wasMarked = false;
  const result = await edit({ ...options, policy: place }, (policy) => {
    if (gatewayOf(policy) === options.appId)
      throw refused(
        'this is the gateway, whose old certificate guests would still accept: replace the root, as docs/guides/after-a-leak.md says',
      );
    const before = policy.text;
    markLeaked(policy, options.appId, to, versionsEverOf(past));
    wasMarked ||= policy.text === before;
    return [
      `Running instances keep the leaked keys, and none boots again: copy their data out first. ${LOSE_MUTUAL_TLS}`,
      'Warning: a guest image before upstream dstack 0.6.4 cannot open sealed secrets after app epoch 0, so upgrade such an image.',
      `Before you seal, run \`dstack kms epochs --app-id ${options.appId}\` on every replica. It looks for app epochs that this leak record misses.`,
      'Then allow a version that was never allowed before, replace and seal its secrets, and deploy it on a fresh disk.',
    ];
  });
  const caveat = `Warning: the policy had this leak record already, so its keys stay as they were. It does not show a version that was allowed and revoked since. If such a version has leaked the keys of app epoch ${to}, give --to ${to + 1}.`;
  return wasMarked ? { ...result, text: [...result.text, caveat] } : result;
}

function gatewayOf(policy: PolicyDocument): string {
  return partOf(policy, 'general').gatewayAppId.toLowerCase().replace(/^0x/, '');
}

function rootsOf(policy: PolicyDocument) {
  const { currentRootEpoch: current, rootEpochs } = partOf(policy, 'general');
  return { current, isPending: rootEpochs.length > current + 1, shown: shownRoot(policy.review().parts) };
}
