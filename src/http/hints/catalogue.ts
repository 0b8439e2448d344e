// Written by `npm run gen` from the mounts and the protos. Do not edit.

/** Listener, service, prpc mount and calls. Names only, so that no process loads the descriptors of another. */
// oxfmt-ignore
export const CATALOGUE = [
  ["guest-agent","dstack.guestagent.v1.GuestAgent","/","GetTlsKey,GetKey,GetQuote,GetAttestation,Attest,Info,GpuInfo,EmitEvent,Sign,Verify,Version,OpenSealedEnv,GetToken,GetSvid"],
  ["guest-agent","dstack.guest.v1.DstackGuest","/v1","IssueCert,GetKey,Attest,AttestGpu,Info,Version"],
  ["guest-agent","SpiffeWorkloadAPI",null,"FetchX509SVID,FetchX509Bundles,FetchJWTSVID,FetchJWTBundles,ValidateJWTSVID"],
  ["kms","dstack.kms.v1.KMS","/prpc","GetKey,GetAppKey,GetKmsKey,GetAppEnvEncryptPubKey,GetSealedEnvPubKey,GetMeta,GetTempCaCert,SignCert,GetSessionEvidence,GetSessionChallenge,BindSession,GetIdentityBundle,IssueSvid,IssueJwtSvid,ExchangeEpochs"],
  ["onboard","dstack.kms.v1.Onboard","/prpc","Bootstrap,Onboard,GetAttestationInfo,GetRestoreKey,SubmitShare,GetSetupStatus,Finish"],
  ["onboard",null,null,"GET /finish"],
  ["worker","dstack.guestagent.v1.Worker","/prpc","Info,Version,GetAttestationForAppKey,GetEvidence"],
  ["worker","dstack.guest.v1.Worker","/prpc/v1","Info,Version,Health"],
  ["worker",null,null,"GET /attestation"],
  ["verifier","dstack.verifier.v1.Verifier","/prpc","Verify"],
  ["verifier",null,null,"POST /verify"],
  ["admin","dstack.kms.v1.Admin","/prpc","ClearImageCache,GetStatus,Reload,Drain,ListRefusals,CreateBackup,Acknowledge,SetHandoverWindow,ListRootEpochs,CheckAppEpoch,ListApplications,CreateRootEpoch,FetchRootEpochs,DiscardRootEpoch,RollBackEpoch,ReadAuditLog,GetKmsKey,GetSessionEvidence,GetSessionChallenge,BindSession"],
  ["tappd","dstack.guestagent.v1.Tappd","/prpc","DeriveKey,DeriveK256Key,TdxQuote,RawQuote,Info,Version"],
  ["guest-api","dstack.guestagent.v1.GuestApi","/api","Info,SysInfo,GpuInfo,NetworkInfo,ListContainers,Shutdown"],
] as const;
