import { type Fault, notImplemented } from '@incus/base/fault.js';

/** The client requests live migration for every running instance, unless it gets `--stateless`. */
export const liveMigration = (): Fault =>
  notImplemented(
    'live migration of containers to a different server (CRIU). Use --stateless: the instance is stopped, and its processes start again at the target',
  );
