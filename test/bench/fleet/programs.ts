/** The programs that a fleet can run. */
import { join } from 'node:path';
import { RESTIC } from '../../../tools/restic.mjs';
import { ROOT } from '../../harness/root.js';
import type { Programs } from './member.js';

export function realPrograms(checkout = ROOT): Programs {
  return { daemon: join(checkout, 'bin/incusd'), flags: [], client: join(ROOT, 'bin/incus'), environment: {} };
}

export function fakePrograms(checkout = ROOT): Programs {
  return { ...realPrograms(checkout), flags: ['--fake'], environment: { INCUS_RESTIC: RESTIC } };
}

export function stockPrograms(): Programs {
  const { INCUS_STOCK_DAEMON_70: daemon, INCUS_STOCK_CLIENT_70: client } = process.env;
  if (!daemon || !client) throw new Error('Stock Incus 7.0 is missing. Run: node tools/test/prepare.mjs "stock daemon 7.0"');
  return { daemon, flags: [], client, environment: {} };
}
