import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { listSnapshots } from '@incus/drivers/restic/restic-snapshots.js';
import { VOLUME_NAME } from '@incus/drivers/restic/volume-stage.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../../core/config/settings.js';
import { Log } from '../../../core/log.js';
import type { OwnSettings } from '../../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { LocalStoreOf } from '../../../core/store.port.js';
import { WarningsService } from '../../../core/warnings/warnings.service.js';
import { BACKUP_TAG, requireLayout } from '../core/backup-labels.js';
import type { WorkOrder } from '../core/work-order.js';
import { type Manifest, MANIFEST_FILE, parseManifest } from './server-files.js';

const ANSWER_MS = 10_000;
const MANIFEST_BYTES_MAX = 64 * 1024 ** 2;

/** What the members have outside of the cluster's database. */
@Injectable()
export class MemberSettings {
  constructor(
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  async own(): Promise<OwnSettings> {
    const { authority, revocations } = this.settings.paths;
    const read = async (path: string): Promise<string> => (await ifPresent(readFile(path)))?.toString('base64') ?? '';
    return { config: this.local.config(), authority: await read(authority), revocations: await read(revocations) };
  }

  /** A member that does not answer keeps what the previous backup of the series has. @returns Also a sentence about each of those. */
  async collect(order: WorkOrder, series: string, readAt: string): Promise<Pick<Manifest, 'members'> & { readonly silent: string[] }> {
    const members = [{ id: this.thisMember.id, readAt, ...(await this.own()) }];
    for (const { node, value } of await this.peers.callAll('ownSettings', undefined, { timeoutMs: ANSWER_MS }))
      if (value !== undefined) members.push({ id: node.id, readAt, ...value });
    const others = this.peers.others().filter((node) => !members.some(({ id }) => id === node.id));
    if (others.length === 0) return { members, silent: [] };
    const previous = (await this.previous(order, series)).filter(({ id }) => others.some((node) => node.id === id));
    const silent = others.map(({ id, name }) => {
      const keptAt = previous.find((member) => member.id === id)?.readAt;
      return `Member ${quote(name)} did not answer: the backup ${keptAt === undefined ? 'lacks its own settings' : `has its own settings of ${keptAt}`}`;
    });
    return { members: [...members, ...previous], silent };
  }

  /** Call when the backup is stored. */
  warnOf(silent: readonly string[]): void {
    this.warnings.resolve({ kind: 'serverBackupIncomplete' });
    if (silent.length === 0) return;
    this.warnings.report({ kind: 'serverBackupIncomplete', message: silent.join('\n') });
    this.log.warn({ silent }, 'the backup of the server lacks current settings of some members');
  }

  /** A previous backup that cannot be read must not fail all later ones. */
  private async previous({ restic, signal }: WorkOrder, series: string): Promise<Manifest['members']> {
    try {
      const last = (await listSnapshots(restic, [BACKUP_TAG], signal)).findLast(({ host }) => host === series);
      if (last === undefined) return [];
      requireLayout(last);
      const text = await restic.output(['dump', '--no-lock', last.id, `/${VOLUME_NAME}/${MANIFEST_FILE}`], { signal }, MANIFEST_BYTES_MAX);
      return parseManifest(text.toString()).members;
    } catch (error) {
      signal.throwIfAborted();
      this.log.warn({ err: error }, 'could not read the previous backup of the server');
      return [];
    }
  }
}
