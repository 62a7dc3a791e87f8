import { Fault } from '@incus/base/fault.js';

/** A deputy starts at most six seconds after the last renewal, and then has to connect. */
const DEPUTY_HEARD_MS = 10_000;

/** A failover fences the whole member. So a tenant may ask for one only if the host is silent, and not just its daemon. @throws Fault */
export function requireSilentHost(name: string, { isHostUp, silentMs }: { readonly isHostUp: boolean; readonly silentMs: number }): void {
  if (isHostUp)
    throw new Fault(
      'forbidden',
      `Member "${name}" runs its instances without its daemon. A failover would stop all of them, so only an administrator may ask for it`,
    );
  if (silentMs < DEPUTY_HEARD_MS)
    throw new Fault('unavailable', `Member "${name}" has just fallen silent, and may still run its instances. Try again in 10 s`);
}
