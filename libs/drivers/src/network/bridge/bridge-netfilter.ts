import { readSysctl } from '../../host/network/sysctl.js';
import type { IpFamily } from '../addresses/ip-address.js';

/** Whether bridged packets pass the host's firewall (br_netfilter), so that forwards apply to them too. */
export const filtersBridges = async (family: IpFamily): Promise<boolean> =>
  (await readSysctl(`net/bridge/bridge-nf-call-ip${family === 4 ? '' : '6'}tables`)) === '1';
