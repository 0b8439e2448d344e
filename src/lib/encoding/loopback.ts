/**
 * True for `localhost`, 127.0.0.0/8 and `::1`, in these spellings only: secrets go to such a host without TLS.
 * @param host name or address; IPv6 without brackets
 */
export const isLoopback = (host: string): boolean => /^(localhost|127(\.\d+){3}|::1)$/.test(host);

/** The same for the host of a URL, where an IPv6 address has brackets. */
export const isLoopbackUrl = ({ hostname }: URL): boolean => hostname === '[::1]' || isLoopback(hostname);
