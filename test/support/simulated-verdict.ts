/**
 * Changes to a guide about real machines that is followed on simulated ones.
 * @param trust options of `dstack verify` that name the simulated vendor's collateral and roots
 */
export function simulatedVerdict(trust: string): Readonly<Record<string, string>> {
  return { '--online': trust, 'dstack verify': 'dstack verify --accept simulated', GENUINE: 'SIMULATED' };
}
