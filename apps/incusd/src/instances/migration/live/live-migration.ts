import { type Fault, notImplemented } from '@incus/base/fault.js';

/** The command line asks for it of every instance that runs, unless it is told otherwise. */
export const liveMigration = (): Fault =>
  notImplemented(
    'live migration of containers (CRIU). Use --stateless: the instance is stopped, and its processes start again at the target',
  );
