import { existsSync, readFileSync } from 'node:fs';
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { memberId } from '@incus/cluster/raft/types.js';
import { MemberDisk } from '@incus/cluster/runtime/log/member-disk.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { LocalStore, LogPlace } from '@incus/db/local/local-store.js';
import type { Paths } from '../../config/settings.js';
import type { Log } from '../../log.js';
import { loadCertificate, type ServerCertificate } from '../../member/certificate.js';
import type { RenewedPlace } from '../../member/joining-messages.js';
import { Introducers } from '../join/introducers.js';
import type { MemberLogs } from '../log/member-log.js';

/** The log's membership is changed twice. */
const ANSWER_MS = 60_000;
const ASK_AGAIN_MS = 1_000;

/** What belongs to a member before it has a database. */
export interface MemberAtStart {
  readonly local: LocalStore;
  readonly paths: Paths;
  readonly identity: ServerCertificate;
  readonly logs: MemberLogs;
  readonly log: Log;
}

/** Names the log's folder while the others are asked: once they were, that log is nobody's any more, also if it can be read again. */
const markOf = ({ databases }: Pick<Paths, 'databases'>): string => join(databases, 'log-renewal');

/** @throws Fault `internal` when another log was asked for, and the daemon ended before it was there */
export function refuseGivenUpLog(paths: Pick<Paths, 'databases'>, { folder }: LogPlace): void {
  const mark = markOf(paths);
  if (existsSync(mark) && readFileSync(mark, 'utf8') === folder)
    throw new Fault('internal', 'The log of this server is being replaced', { reason: 'damaged' });
}

/**
 * At a start that failed: where the log is lost or damaged and others vote, they have everything, and give this member another
 * place in the log. It begins there with an empty one; what the member owns stays its own. They are asked until they answer.
 * Interrupted anywhere, the next start fails as this one did, and asks again.
 * @param reason Why the start failed.
 * @throws `reason` where nobody else can help; Fault `precondition` when this server is no member any more
 */
export async function renewLog(reason: unknown, { local, paths, identity, logs, log }: MemberAtStart): Promise<void> {
  const before = local.logPlace();
  const own = local.config()['cluster.https_address'];
  const others = local.raftNodes().filter((node) => node.address !== own);
  const isLost = reason instanceof Fault && reason.detail['reason'] === 'damaged';
  const shown = await loadCertificate({ certificate: paths.clusterCertificate, key: paths.clusterKey });
  if (!isLost || before.listen === '' || shown === undefined || !others.some((node) => node.role === 'voter')) throw reason;
  log.warn({ err: reason }, 'the cluster log of this member is lost or damaged: requesting a new log from other members');
  const introducers = new Introducers(
    others.map((node) => node.address),
    shown.certificate,
    identity,
  );
  try {
    await writeFile(markOf(paths), before.folder, { flush: true });
    const { member, cluster, peers } = await askForPlace(introducers, log);
    const place = { folder: `raft-${member.slice(0, 8)}`, listen: before.listen };
    await MemberDisk.create(logs.folderOf(place), { cluster, member: memberId(member), membership: { voters: [], learners: [] } });
    local.refillLog(place, peers);
    await setAside(logs, before).catch((error: unknown) => log.warn({ err: error }, 'could not move the damaged log aside'));
  } finally {
    introducers.close();
  }
  await rm(markOf(paths));
}

async function askForPlace(introducers: Introducers, log: Log): Promise<RenewedPlace & { readonly member: string }> {
  for (let told = ''; ; ) {
    // Who answered late may have let in the one before: ids in the log are never used again.
    let member = '';
    try {
      const request = () => ({ member: (member = freshId()) });
      const place = await introducers.ask({ name: 'renewLog', request, timeoutMs: ANSWER_MS }, isDismissal);
      return { ...place, member };
    } catch (error) {
      if (isDismissal(error)) throw dismissed(error);
      if (messageOf(error) !== told)
        log.warn({ err: error, addresses: introducers.addresses }, 'waiting for other members to send a new log');
      told = messageOf(error);
      await pause(ASK_AGAIN_MS);
    }
  }
}

/** One of them is kept, for whoever wants to know what happened to it. */
async function setAside(logs: MemberLogs, place: LogPlace): Promise<void> {
  const folder = logs.folderOf(place);
  const kept = logs.folderOf({ ...place, folder: 'raft.damaged' });
  await rm(kept, { recursive: true, force: true });
  await rename(folder, kept).catch((error: NodeJS.ErrnoException) => {
    // It was lost as a whole.
    if (error.code !== 'ENOENT') throw error;
  });
}

const isDismissal = (error: unknown): error is Fault => error instanceof Fault && error.kind === 'precondition';

const dismissed = (cause: Fault): Fault =>
  new Fault(
    'precondition',
    `The log of this server is lost or damaged, and the cluster refused to send a new one: ${cause.message}. To use it as a standalone server or to join again, run "incusd cluster leave --force" and start the daemon`,
    {},
    { cause },
  );
