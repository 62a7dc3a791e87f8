import { readdir } from '../lanes/files.js';
import { readSysctl, setSysctl } from './sysctl.js';

/** Lets the host route IPv4 between its interfaces. */
export async function enableForwarding4(): Promise<void> {
  await setSysctl('net/ipv4/ip_forward', '1');
}

/**
 * Lets the host route IPv6. A forwarding host ignores router advertisements unless told otherwise (`accept_ra` 2), and
 * one that got its own address from them would drop off its network: so that is set first, wherever they were accepted.
 */
export async function enableForwarding6(): Promise<void> {
  const interfaces = await readdir('/proc/sys/net/ipv6/conf');
  await Promise.all(
    interfaces.map(async (name) => {
      if ((await readSysctl(acceptRaKey(name))) === '1') await setUnlessGone(acceptRaKey(name), '2');
    }),
  );
  await Promise.all(interfaces.map((name) => setUnlessGone(`net/ipv6/conf/${name}/forwarding`, '1')));
}

export const acceptRaKey = (name: string): string => `net/ipv6/conf/${name}/accept_ra`;

/** For an interface that leads to guests: a guest must not become the host's IPv6 router by advertising itself. */
export const ignoreRouters = (name: string): Promise<void> => setUnlessGone(acceptRaKey(name), '0');

/** Interfaces come and go while the list is worked through. */
async function setUnlessGone(key: string, value: string): Promise<void> {
  try {
    await setSysctl(key, value);
  } catch (error) {
    if ((await readSysctl(key)) !== undefined) throw error;
  }
}
