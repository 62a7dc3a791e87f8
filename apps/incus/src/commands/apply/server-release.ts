import { STACK_POLICY_EXTENSION } from '@incus/api/server/stack-policy.js';
import type { IncusClient } from '@incus/client/incus-client.js';

/** A server before 0.5.0 would ignore parts of the request. That extension came with 0.5.0. @throws Error */
export async function requireApplyServer(client: IncusClient): Promise<void> {
  if (await client.hasExtension(STACK_POLICY_EXTENSION)) return;
  throw new Error(
    'Nothing was changed. Applying files needs a server with Incus in TypeScript 0.5.0 or later. ' +
      "Upgrade the server and finalize the upgrade, or use the client of the server's release",
  );
}
