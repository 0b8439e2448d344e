/**
 * What shows that the KMSs of a policy have had a root: a registered one, or an application, which is allowed only after the
 * bootstrap. null where nothing does.
 */
export type SignOfRoot = 'root' | 'application' | null;
