import { hasModule } from '../../host/checks/module-check.js';
import { findProgram } from '../../host/programs/find-program.js';
import { installAdvice } from '../../host/programs/packages.js';
import { existsSync } from '../../host/lanes/blocking.js';

/** Asking starts a program, and a kernel does not lose the ability. */
let isInKernel = false;

/** Why this host cannot encrypt tunnels. Undefined if it can. */
export async function wireguardLack(): Promise<{ readonly reason: string; readonly advice: string } | undefined> {
  if (!existsSync('/proc/sys/net/ipv6')) return { reason: 'the kernel has no IPv6', advice: 'Boot without ipv6.disable=1' };
  if ((await findProgram('wg')) === undefined) return { reason: 'wg is not installed', advice: installAdvice('wireguard-tools') };
  if (isInKernel || (await findProgram('wireguard-go')) !== undefined) return undefined;
  isInKernel = await hasModule('wireguard', 'WIREGUARD');
  return isInKernel ? undefined : { reason: 'the kernel has no WireGuard', advice: installAdvice('wireguard-go') };
}
