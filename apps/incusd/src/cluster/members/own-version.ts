import { architectureId, architectureOfNode } from '@incus/api/values/architecture.js';
import { API_EXTENSIONS } from '@incus/api/server/extensions.js';
import { migrations } from '@incus/db/migrations/all.js';

/** The versions that members compare at a join and an upgrade. */
export const ownVersion = (): { readonly arch: number; readonly schema: number; readonly apiExtensions: number } => ({
  arch: architectureId(architectureOfNode(process.arch)),
  schema: migrations.at(-1)?.version ?? 0,
  apiExtensions: API_EXTENSIONS.length,
});
