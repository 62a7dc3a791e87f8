import { dirname, join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { readMemberIn } from '@incus/db/transfer/member-content-file.js';
import { type MemberContent, putOwnContent, putSurroundings, readMemberContent } from '@incus/db/transfer/member-content.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { type MemberSettings, settingsOfMember } from '@incus/db/transfer/member-settings.js';
import type { Store } from '@incus/db/store/store.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import { clock } from '../../core/clock.js';
import type { Paths } from '../../core/config/settings.js';
import type { Log } from '../../core/log.js';
import type { ServerCertificate } from '../../core/member/certificate.js';
import type { ThisMember } from '../../core/member/this-member.js';
import { keepFormerSettings } from './former-settings.js';

/** The cluster database at the time when this server left. The next start imports the server's own objects from it. */
export const keptDatabase = ({ database }: Pick<Paths, 'database'>): string => join(dirname(database), 'db.bin.to-keep');

/**
 * At the first start after `incusd cluster leave`, imports this server's instances, volumes, pools and networks into its new database. Runs
 * before the sweepers look for orphans. An interrupted start repeats it.
 */
export async function takeKeptContent(
  paths: Paths,
  { store, thisMember, identity, log }: { store: Store; thisMember: ThisMember; identity: ServerCertificate; log: Log },
): Promise<void> {
  const path = keptDatabase(paths);
  // The command to leave did not complete.
  if (!existsSync(path) || thisMember.isClustered) return rm(path, { force: true });
  const kept = readKept(path, identity);
  if (kept === undefined) {
    log.error(
      { path },
      'the old cluster database does not contain this server: run "incus admin recover" to add its instances and volumes again',
    );
  } else {
    const { content, settings } = kept;
    await keepFormerSettings(paths, settings);
    await putSurroundings(store, content, thisMember.id);
    await putOwnContent(store, content, thisMember.id);
    const instances = content.own.filter(({ table }) => table === 'instances').length;
    log.info({ instances }, 'this server left its cluster and kept its instances, volumes, pools and networks');
  }
  for (const suffix of ['', '-wal', '-shm']) await rm(`${path}${suffix}`, { force: true });
}

function readKept(path: string, { fingerprint }: ServerCertificate): { content: MemberContent; settings: MemberSettings } | undefined {
  try {
    return readMemberIn(path, fingerprint, clock.nowMs(), (view, node) => ({
      content: readMemberContent(view, node.id, isSharedPool),
      settings: settingsOfMember(view, node),
    }));
  } catch (error) {
    throw new Fault(
      'precondition',
      `Cannot read the instances that this server keeps from its cluster (${path}): ${messageOf(error)}. To start without them, delete that file; then run "incus admin recover" to add them again`,
      {},
      { cause: error },
    );
  }
}
