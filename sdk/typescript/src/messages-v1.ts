/** A generation of keys. A key that `getKey` returned stands for its own. */
export interface KeyEpochs {
  /** Epoch of the KMS root key. Default: the one this instance started with. */
  readonly rootEpoch?: number;
  /** Epoch of the application's key. Default: the one this instance started with. */
  readonly appEpoch?: number;
  /** The same under the names that a key has. null is an unknown epoch, and is refused. */
  readonly root_epoch?: number | null;
  readonly app_epoch?: number | null;
}

/** Evidence of GPUs, in the format that `format` names. */
export interface GpuEvidence {
  readonly vendor: string;
  readonly format: string;
  readonly evidence: Uint8Array<ArrayBuffer>;
}

export interface AttestResponseV1 {
  /** Versioned attestation, hex. */
  readonly attestation: string;
  /** Recorded at boot. Empty unless asked for, and without a GPU. */
  readonly boottime_gpu_evidence: readonly GpuEvidence[];
}

/** The application and its instance. Ids and hashes are in hex. */
export interface InfoResponseV1 {
  readonly app_id: string;
  readonly app_name: string;
  readonly compose_hash: string;
  /** The file `app-compose.json`, to the byte. */
  readonly app_compose: string;
  readonly instance_id: string;
  readonly device_id: string;
  readonly os_image_hash: string;
  readonly mr_aggregated: string;
  readonly vm_config: string;
  /** JSON: `{"name": …, "id": …}`. */
  readonly key_provider_info: string;
  readonly cloud_vendor: string;
  readonly cloud_product: string;
}
