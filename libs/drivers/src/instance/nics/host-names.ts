import { setTimeout as pause } from 'node:timers/promises';
import { quote } from '@incus/api/values/go-text.js';
import { conflict } from '@incus/base/fault.js';
import type { NicSpec } from '../spec/nic.js';
import { existsSync } from '../../host/lanes/blocking.js';

/** How long the kernel may take to remove the veth pair of a container that has just stopped, in milliseconds. */
export const LINGER_MS = 2_000;
export const POLL_MS = 25;

/**
 * The host side of a NIC is removed by name, also after a failed start. So the name must be free before it is recorded or used, or the
 * cleanup would remove an interface of the host or of a different instance.
 * @param present The NICs that the instance has now.
 * @throws Fault `conflict`
 */
export async function requireFreeHostNames(nics: readonly NicSpec[], present: readonly NicSpec[] = []): Promise<void> {
  const deadlineMs = performance.now() + LINGER_MS;
  const own = new Set(present.map(({ hostName }) => hostName));
  for (const { device, hostName, kind } of nics) {
    // A virtual function is an interface of the host by design.
    if (hostName === '' || kind === 'physical' || own.has(hostName)) continue;
    while (existsSync(`/sys/class/net/${hostName}`)) {
      if (performance.now() > deadlineMs)
        throw conflict(
          `Failed to start device ${quote(device)}: The host already has an interface ${quote(hostName)}. Choose another host_name`,
        );
      await pause(POLL_MS);
    }
  }
}
