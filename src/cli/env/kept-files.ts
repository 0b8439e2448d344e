import type { Variables } from '../../lib/crypto/sealed-env/variables.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { variablesIn } from '../shared/compose/template.ts';
import { assignmentsOf, listOf, shortened, shortOr, tableOf } from '../shared/compose/tree.ts';
import { composeInside } from '../shared/compose/docker-compose.ts';
import { listed } from '../shared/compose/warnings/application.ts';
import { RECREATES } from '../shared/compose/warnings/configs.ts';

/** The variable that the manual suggests for this. */
const VERSION = 'SECRETS_VERSION';

/**
 * Compose copies a secret or a config into a container when it creates it, and containers outlive a boot. So a new value
 * arrives only where the service changes with it.
 */
export function* keptFileWarnings({ text }: AppCompose, sealed: Variables): Iterable<string> {
  const source = composeInside(text);
  if (source === null || RECREATES.test(String(tableOf(JSON.parse(text))['pre_launch_script']))) return;
  for (const [name, service] of source.services) {
    const changesWith = assignmentsOf(service['environment']).flatMap(([variable, value]) =>
      value === null ? [variable] : variablesIn(value),
    );
    if (changesWith.includes(VERSION) && sealed.has(VERSION)) continue;
    const inFiles = ['secrets', 'configs'].flatMap((kind) =>
      listOf(service[kind]).flatMap((grant) => {
        const { environment } = tableOf(tableOf(source.document[kind])[shortOr(grant, 'source') ?? '']);
        return typeof environment === 'string' && sealed.has(environment) ? [environment] : [];
      }),
    );
    const kept = inFiles.filter((variable) => !changesWith.includes(variable));
    if (kept.length > 0)
      yield `service ${shortened(name)} keeps its file with the earlier ${listed(kept)} after a reboot, unless it changes too: put ${VERSION} into its environment, and seal a new number each time`;
  }
}
