import { Fault, messageOf } from '@incus/base/fault.js';
import { readSysctl } from '../../host/network/sysctl.js';
import { parseCidr, type IpInterface } from './ip-address.js';
import { pickSubnet, usedSubnets } from './subnet-picker.js';

type Config = Readonly<Record<string, string>>;

/** Sets the defaults of a new network: an unset address family becomes `auto`, and `auto` turns on NAT. */
export async function withAddresses(config: Config): Promise<Config> {
  const filled: Record<string, string> = { ...config };
  filled['ipv4.address'] ||= 'auto';
  if (!filled['ipv6.address'] && (await readSysctl('net/ipv6/conf/default/disable_ipv6')) === '0') filled['ipv6.address'] = 'auto';
  for (const family of ['ipv4', 'ipv6']) if (filled[`${family}.address`] === 'auto') filled[`${family}.nat`] ||= 'true';
  return filled;
}

/** Replaces `auto` by subnets that collide with nothing on the host nor with `taken`. @throws Fault `internal` */
export async function withSubnets(config: Config, taken: readonly string[]): Promise<Config> {
  const wanted = ([4, 6] as const).filter((family) => config[`ipv${family}.address`] === 'auto');
  if (wanted.length === 0) return config;
  const filled: Record<string, string> = { ...config };
  try {
    const used: IpInterface[] = [...(await usedSubnets()), ...taken.flatMap((text) => parseCidr(text) ?? [])];
    for (const family of wanted) filled[`ipv${family}.address`] = pickSubnet(family, used);
  } catch (error) {
    throw new Fault('internal', `Failed generating auto config: ${messageOf(error)}`, {}, { cause: error });
  }
  return filled;
}
