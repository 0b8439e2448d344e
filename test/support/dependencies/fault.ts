/** The columns of the table of dependencies. Each fixture says what they mean for it. */
export const FAULTS = ['refusing', 'silent', 'slow', 'moved'] as const;

export type Fault = (typeof FAULTS)[number];

/** True for the faults under which a dependency gives nothing. */
export const isOutage = (fault: Fault): boolean => fault === 'refusing' || fault === 'silent';
