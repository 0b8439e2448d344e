import type { Row } from './row.ts';

/** Why the policy and the appraisal refuse a genuine machine. */
export const POLICY = [
  {
    codes: ['NOT_REGISTERED'],
    text: 'The machine is genuine, but the policy does not list it. Add [the missing entry](docs/guides/policy.md#what-the-policy-does-not-list) if you know the deployment. For a `platform` or a `Google Cloud project` that `is not allowed`, [check where it should run](docs/guides/policy.md#a-machine-in-another-place)',
  },
  {
    codes: ['BACKEND_UNAVAILABLE', 'BACKEND_ANSWER_INVALID'],
    text: 'The policy file, policy service or image server is unavailable, or gives malformed data. Repair the one that `error` names',
  },
  {
    codes: ['BACKEND_CHAIN_UNAVAILABLE'],
    text: "The chain cannot be read. Run `dstack chain check`, or check the policy service's `ETH_RPC_URL`",
  },
  {
    codes: ['EPOCH_NOT_HELD'],
    text: 'The policy and this KMS disagree about an epoch. If all applications are refused, the policy names a root that this KMS does not serve, or names no current root. If one application is refused, its policy [went back](docs/reference/rotation-by-hand.md#going-back): it names an earlier app epoch than this KMS or a peer has served, lacks a leak record, or lets the application stay on a root that the KMS has left. Run `dstack kms epochs`, which says what to do',
  },
  {
    codes: ['TCB_STATUS_NOT_ACCEPTED', 'ADVISORY_NOT_ACCEPTED'],
    text: "The host's firmware is outdated, needs a setting, or has a published vulnerability. [Have the host updated](docs/guides/collateral.md#what-to-update), or [gain time](docs/guides/collateral.md#gain-time). On SEV-SNP, compare the host with your [minimum](docs/guides/sev-snp.md#minimum-firmware), which a verdict needs. A verifier can [accept a status and advisories by name](docs/guides/verifying-an-application.md#accepting-a-finding)",
  },
  {
    codes: ['TCB_EVALUATION_TOO_OLD'],
    text: "The collateral is older than `core.appraisal.minimum_tcb_evaluation_number`, or than the verifier's minimum. Use a collateral service that is up to date, or lower that minimum",
  },
  {
    codes: ['DEBUG_MODE'],
    text: "The host can read the guest's memory. Launch the guest again without debug mode",
  },
  {
    codes: ['SEPT_VE_ENABLED'],
    text: 'The host can take pages from the TDX guest unnoticed. Launch it again with `SEPT_VE_DISABLE`',
  },
  {
    codes: ['SNP_FEATURES_NOT_ALLOWED'],
    text: 'The guest has SEV features, such as DebugSwap, that expose it to its host. Launch it again with `guest_features` 1, or 0x201 for Secure TSC',
  },
  {
    codes: ['MEASUREMENT_NOT_LISTED'],
    text: 'A value is not in `core.appraisal.measurements`. Compute the value from your own files, and add it only if it is the one that `error` names',
  },
  {
    codes: ['IMAGE_HASH_MISMATCH'],
    text: 'The machine did not boot the OS image that it claims, [loaded more than that image](docs/guides/gcp.md#refusals), or has unknown firmware. If the image was rebuilt or GCP has new firmware, register the new values in `core.image.known_measurements` or `core.image.gcp_pcr0`. Take them from your build or from Google, never from the refused machine. Otherwise deploy the machine again. If it recurs, distrust the host',
  },
  {
    codes: ['MRTD_MISMATCH', 'RTMR0_MISMATCH', 'RTMR1_MISMATCH', 'RTMR2_MISMATCH', 'SNP_MEASUREMENT_MISMATCH'],
    text: 'A measurement differs from that of the claimed image. MRTD measures the firmware, RTMR0 the virtual hardware, RTMR1 the kernel, and RTMR2 the command line and initrd. Register the image if you rebuilt it, or else deploy the machine again. If it recurs, distrust the host',
  },
  {
    codes: ['IMAGE_NOT_VERIFIABLE'],
    text: "Nothing says what the claimed OS image must measure. On GCP, use the response of `Attest` or `Info`, not that of `GetQuote`. If the refusal names PCR 4, [Google's firmware has changed](docs/spec/platforms.md#34-if-google-moves-to-pcr-4). Elsewhere, supply the [image's files or measurements](docs/reference/kms-configuration.md#os-images)",
  },
  {
    codes: ['ACPI_TABLES_MISMATCH'],
    text: 'The guest got other ACPI tables, which contain code, than QEMU makes for such a machine. Compare CPUs, memory, devices and `qemu_version` in the VM configuration with the machine. If they are right, distrust the host',
  },
  {
    codes: ['ACPI_TABLES_NOT_COMPUTABLE'],
    text: 'The verifier cannot compute the ACPI tables for this machine shape. Change the machine as `error` says. Or list its image in `core.image.insecure_allow_any_acpi_tables`, which lets the host choose those tables',
  },
  {
    codes: ['RELEASE_GATE_CLOSED'],
    text: "This KMS releases no keys to the machine's platform, or to its Google Cloud project. If it should, turn on that platform's `core.*_key_release`, or add the project to `core.gcp_projects`",
  },
  {
    codes: ['HANDOVER_CLOSED'],
    text: 'Another KMS asked for the root keys, and `core.handover` forbids that now. If the setting is `window`, open one with `dstack kms handover`',
  },
  {
    codes: ['SESSION_NOT_BOUND'],
    text: "The client must [bind its session](docs/reference/kms-configuration.md#session-binding), or bind it again. Upstream's agent cannot bind",
  },
  {
    codes: ['PROOF_MISSING', 'PROOF_INVALID', 'PROOF_EXPIRED'],
    text: 'The evidence is of a running application, so it needs [a proof](docs/guides/kms-client.md#the-proof). Get keys from the agent, or give the proof key with its epochs. Replace a client certificate that has no proof or has ended. If the agent itself is refused after its restart, boot the machine again',
  },
  {
    codes: ['KEYS_LEAKED'],
    text: 'The machine booted under compromised keys, cannot show which root it booted under, or asks for compromised keys without running under later ones. A pinned epoch, an old disk and old sealed variables all cause such a request. If the machine runs, copy its data out. Then deploy it on an empty disk, with the new root pin, no app epoch pin and newly sealed variables, as [after a leak](docs/guides/after-a-leak.md)',
  },
  {
    codes: ['APP_EPOCH_PINNED'],
    text: 'The host has pinned an earlier app epoch. Under a contract, a version boots only under the newest app epoch that lists it. Remove the pin',
  },
  {
    codes: ['ROOT_NOT_SHOWN'],
    text: "The guest's address of the KMS [shows an earlier root](docs/guides/rotating-keys.md#what-clients-see) than that of its application. Use the host name in the message. If the guest pins the earlier root, and that root has not leaked, let its application stay there with `dstack policy stay` instead. If that root has leaked, [leave it](docs/guides/after-a-leak.md#leave-the-leaked-root)",
  },
  {
    codes: ['SESSION_OTHER_MACHINE'],
    text: 'The evidence on one connection comes from two machines or boots, and the message names what differs. Make a new certificate after each boot, and look for a proxy or a copied certificate. If there is neither, treat it as an attack',
  },
  {
    codes: ['MEASUREMENT_MISMATCH'],
    text: "The machine's `mr_aggregated` is not an expected one, or the evidence has none. Check the inputs from which you computed it. Never copy it from the evidence",
  },
  {
    codes: ['PLATFORM_MISMATCH', 'GCP_PROJECT_MISMATCH'],
    text: "The machine is not on an [expected platform or in an expected project](docs/guides/verifying-an-application.md#expecting-more). A project counts only if Google has marked the vTPM's certificate as production. Ask the owner where the application runs, and never take that from the evidence",
  },
  {
    codes: ['DEVICE_MISMATCH'],
    text: 'The machine is not an [expected device](docs/guides/verifying-an-application.md#expecting-more), or its evidence names none. Ask the owner which devices the application runs on',
  },
  {
    codes: ['KMS_ROOT_MISMATCH'],
    text: "The machine's keys are not from a KMS in `kmsRoots`, or the machine pins no root. After a rotation, get the owner's current expect file",
  },
  {
    codes: ['APP_ID_MISMATCH', 'COMPOSE_HASH_MISMATCH'],
    text: "This is not the application that you expected. Get the owner's exact `app-compose.json`, in which even white space counts. After an upgrade, check that the machine has restarted",
  },
  {
    codes: ['APPLICATION_NOT_MEASURED'],
    text: 'On this machine, no hardware signature covers the value that you expect. For an enclave, expect its image with `--os-image` instead',
  },
  {
    codes: ['APP_NOT_REGISTERED'],
    text: 'The DstackKms of `--contract` does not know the application. Compare both addresses with those that the owner has published',
  },
  {
    codes: ['VERSION_NOT_REGISTERED', 'IMAGE_NOT_REGISTERED', 'DEVICE_NOT_REGISTERED'],
    text: "The [contracts](docs/guides/verifying-by-contract.md) do not list the machine's compose hash, OS image or device in the current epoch. It was revoked, was never allowed, or is not confirmed yet. Send the machine no data, and tell the owner",
  },
  {
    codes: ['KMS_ROOT_NOT_REGISTERED'],
    text: "The machine's keys are not from the current root of DstackKms. The owner must deploy it with that root as its pin",
  },
  {
    codes: ['CONTRACT_REFUSED'],
    text: "A contract refuses the machine by another rule, such as its list of platforms, and the message quotes it. If it requires a launch ticket, verify with the owner's expect file instead",
  },
  {
    codes: ['CHAIN_UNAVAILABLE'],
    text: 'The verdict is undecided, because the endpoints do not answer, are behind, or disagree. Try again later, or name other endpoints',
  },
  {
    codes: ['EXPECTATION_MISSING'],
    text: 'The [verdict](docs/guides/verifying-an-application.md#what-a-verdict-demands) lacks a challenge, the compose file, the OS image, the KMS or the Google Cloud project. Give what its next steps name',
  },
  {
    codes: ['SIMULATED_HARDWARE'],
    text: "A verdict refuses evidence under a root that is not the vendor's. For a simulator, add `--dev` or `--accept simulated`. For a real machine, leave out `--root`",
  },
  {
    codes: ['WARNING_NOT_ACCEPTED'],
    text: 'The verdict refuses the finding that the message names. If the message gives a name for it, you can [accept it](docs/guides/verifying-an-application.md#what-a-verdict-demands)',
  },
  {
    codes: ['CONNECTION_NOT_ATTESTED'],
    text: "The verified machine does not attest the [server's TLS key](docs/guides/verifying-an-application.md#the-connection). Connect past any proxy that terminates TLS, or ask the owner to name the key in the evidence. Behind a gateway, `--accept forwarded` takes the risk",
  },
] as const satisfies readonly Row[];
