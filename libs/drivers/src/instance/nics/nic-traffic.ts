import { numberIn, readKernelFile, type Traffic } from '../../host/usage/usage-counters.js';
import type { NicSpec } from '../spec/nic.js';

/** The traffic of the NICs that have an interface on the host, where the guest cannot change the counters. As the guest sees it. */
export function hostSideTraffic(nics: readonly Pick<NicSpec, 'kind' | 'hostName'>[]): Traffic {
  const traffic: Traffic = { receivedBytes: new Map(), sentBytes: new Map() };
  for (const { kind, hostName } of nics) {
    if (hostName === '') continue;
    const count = (file: string): number | undefined =>
      numberIn(readKernelFile(`/sys/class/net/${hostName}/statistics/${file}`, 1), /^(\d+)/);
    const [rx, tx] = [count('rx_bytes'), count('tx_bytes')];
    if (rx === undefined || tx === undefined) continue;
    // A veth or tap device is the other end of the guest's link. A macvtap device is the guest's own end.
    const [received, sent] = hasOtherEnd(kind) ? [tx, rx] : [rx, tx];
    traffic.receivedBytes.set(hostName, received);
    traffic.sentBytes.set(hostName, sent);
  }
  return traffic;
}

export const hasOtherEnd = (kind: NicSpec['kind']): boolean => kind === 'bridged' || kind === 'p2p' || kind === 'routed';
