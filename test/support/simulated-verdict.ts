/**
 * Changes to a guide about real machines that is followed on simulated ones. Its verdicts stay strict.
 * @param trust options of `dstack verify` that name the simulated vendor's collateral and roots
 */
export function simulatedVerdict(trust: string): Readonly<Record<string, string>> {
  return { '--online': trust, '--strict': '--strict --accept simulated', GENUINE: 'SIMULATED' };
}
