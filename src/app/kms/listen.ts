// The TCP listeners of the KMS. With these, one measured configuration with `::` starts on any kernel.
import { listenTcp as bindTcp, type TcpPlace } from '../../http/listen/tcp.js';
import { listenTls as bindTls } from '../../http/listen/tls.js';

export const listenTcp: typeof bindTcp = (place, ...rest) => orIpv4(place, (where) => bindTcp(where, ...rest));

export const listenTls: typeof bindTls = (place, ...rest) => orIpv4(place, (where) => bindTls(where, ...rest));

/** `::` serves IPv4 too, even where IPv6 is switched off. Only a kernel that has no IPv6 at all refuses it. */
async function orIpv4<T>(place: TcpPlace, bind: (where: TcpPlace) => Promise<T>): Promise<T> {
  try {
    return await bind(place);
  } catch (error) {
    if (place.host !== '::' || (error as NodeJS.ErrnoException).code !== 'EAFNOSUPPORT') throw error;
    return bind({ ...place, host: '0.0.0.0' });
  }
}
