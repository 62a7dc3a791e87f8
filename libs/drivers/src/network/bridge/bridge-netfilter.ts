import { readSysctl } from '../../host/sysctl.js';
import type { IpFamily } from '../addresses/ip-address.js';

/** Whether packets that only cross a bridge pass the host's firewall too, and so are forwarded as others are. */
export const filtersBridges = async (family: IpFamily): Promise<boolean> =>
  (await readSysctl(`net/bridge/bridge-nf-call-ip${family === 4 ? '' : '6'}tables`)) === '1';
