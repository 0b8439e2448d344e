// A service repeats a request that a slow lookup has cost, and then knows the addresses. A command gets one attempt and
// knows none, and with one silent name server its lookup alone takes as long as many a time limit.

let isCounted = true;

/** Decides for this process whether the time of a lookup counts towards that of its request. It does by default. */
export function countLookupTime(counts: boolean): void {
  isCounted = counts;
}

export function isLookupTimeCounted(): boolean {
  return isCounted;
}
