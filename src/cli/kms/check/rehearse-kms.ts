import { chooseKmsEvidence } from '../../../app/kms/evidence.ts';
import { assertNotDebugged } from '../../../verifier/config/debugging.ts';
import { trustRoots } from '../../../verifier/config/trust.ts';
import { readAdminTls } from '../../../kms/config/admin-tls.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { kmsWeakChoices } from '../../../kms/config/weak-choices.ts';
import { checkHolders } from '../../../kms/backup/holders.ts';
import { checkDomain } from '../../../kms/roots/domain.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { CollateralFile } from '../../../verifier/collateral/collateral-file.ts';
import { htpasswdCheck } from '../../../kms/handlers/htpasswd.ts';
import { hostsOverlap, Rehearsal } from '../../rehearsal.ts';
import { checkSourceToken } from '../../../kms/roots/join-request.ts';
import { joinCredentials } from '../../../kms/roots/join-credentials.ts';

/** What would keep a KMS from starting, apart from the state of its keys and of other services. */
export async function rehearseKms(config: KmsConfig): Promise<Rehearsal> {
  const rehearsal = new Rehearsal();
  const {
    rpc,
    onboard,
    evidence,
    admin,
    attestation: { rootCa, collateralFile },
  } = config;
  await rehearsal.step(null, () => assertNotDebugged(rootCa, process));
  await rehearsal.step('core.attestation.root_ca', () => trustRoots(rootCa, SILENT, true));
  await rehearsal.step(null, () => checkHolders(config.backup));
  if (collateralFile !== null)
    await rehearsal.step('core.attestation.collateral_file', () => new CollateralFile(collateralFile, SILENT));
  if (evidence.source !== 'device')
    await rehearsal.step('core.evidence', () =>
      chooseKmsEvidence(evidence, { clock: () => Date.now() / 1000, environment: {}, log: SILENT }),
    );
  if (onboard.autoBootstrapDomain !== '')
    await rehearsal.step('core.onboard.auto_bootstrap_domain', () => checkDomain(onboard.autoBootstrapDomain));
  if (admin.tcp !== null) {
    const { address, port, tls, htpasswdFile, openBeforeKeys } = admin.tcp;
    if (htpasswdFile !== null) await rehearsal.step('htpasswd_file', () => htpasswdCheck(htpasswdFile));
    if (tls !== null && tls !== 'rpc') await rehearsal.step(null, () => readAdminTls(tls));
    const others = openBeforeKeys && onboard.enabled ? [rpc, onboard] : [rpc];
    if (port !== 0 && others.some((other) => other.port === port && hostsOverlap(other.address, address)))
      rehearsal.problems.push(`the admin listener needs a port of its own: ${port} is that of another listener`);
  }
  if (config.readOnly !== null) {
    const { address, port, tls } = config.readOnly;
    if (tls !== null && tls !== 'rpc') await rehearsal.step(null, () => readAdminTls(tls, 'read-only'));
    if (port !== 0 && [rpc, admin.tcp].some((other) => other?.port === port && hostsOverlap(other.address, address)))
      rehearsal.problems.push(`the read-only listener needs a port of its own: ${port} is that of another listener`);
  }
  const taken = [rpc, onboard.enabled ? onboard : null, admin.tcp, config.readOnly];
  if (taken.some((other) => other?.port === rpc.healthPort && hostsOverlap(other.address, rpc.address)))
    rehearsal.problems.push(`rpc.health_port needs a port of its own: ${rpc.healthPort} is that of another listener`);
  const { joinTokenFile } = config;
  await rehearsal.step('core.join_token_file', () => checkSourceToken(joinCredentials({ joinTokenFile }).token));
  rehearsal.weakChoices.push(...kmsWeakChoices(config));
  return rehearsal;
}
