import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { readExported } from '@incus/db/export/restored-file.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { isRecovering, ownContent } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { prepareForSuccessor, readDatabaseFile, upgradeDatabaseFile } from '@incus/db/transfer/lost-servers.js';
import { readFile, writeFile } from '@incus/drivers/host/lanes/files.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import { Settings } from '../../../core/config/settings.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoragePoolsService } from '../../../storage/pools/storage-pools.service.js';
import { LocalStoreOf, StoreOf } from '../../../core/store.port.js';
import { addressProblems, chooseMember, survivorProblems } from './former-servers.js';
import { joinHint, lossNotices, lostContent } from './lost-content.js';
import { concreteAddress } from './recovered-members.js';
import { ownCreationConfig, type Pool, poolProblems, withLostKeys } from './recovered-pools.js';
import { contentMark, DATABASE_FILE, MANIFEST_FILE, parseManifest, type StagedSuccessor, SUCCESSOR_FILE } from './server-files.js';
import { WRITER_KEY } from '../core/repository-config.js';

function refuse(problems: readonly string[]): void {
  if (problems.length > 0) throw conflict(['This server cannot take the place of the lost ones:', ...problems].join('\n - '));
}

export interface Succession {
  /** The member that this server becomes. Empty: the one with its host name. */
  readonly as: string;
  readonly until: string | undefined;
  readonly repository: BackupRepositoryRecord;
  /** The repository has no later backup of these servers. */
  readonly isLatest: boolean;
  /** The client takes the further steps itself. */
  readonly continues: boolean;
}

const PRUNING_IS_OFF =
  'Scheduled pruning is off, because this is not the latest backup of the server. Check backups.keep and server.keep, then set prune.schedule again';

/** Prepares this server, and a downloaded backup, for the start at which it takes the place of the lost servers. */
@Injectable()
export class Successor {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(StoragePoolsService) private readonly pools: StoragePoolsService,
  ) {}

  /** @throws Fault `conflict` */
  requireEmpty(): void {
    if (this.store.readNow(isRecovering)) throw conflict('The database is restored already. Continue with "incus backup recover data"');
    const content = this.store.readNow(ownContent);
    refuse([
      ...(this.thisMember.isClustered ? ['It is a cluster member. Use a new server'] : []),
      ...(content.length === 0 ? [] : [`It has ${content.join(', ')}. Use a new server, or delete them`]),
    ]);
  }

  /** @param folder Has the files of the backup. @returns Lines for the operator. @throws Fault */
  async prepare(caller: Caller, folder: string, { as, until, repository, isLatest, continues }: Succession): Promise<string[]> {
    const file = join(folder, DATABASE_FILE);
    const manifest = parseManifest(await readFile(join(folder, MANIFEST_FILE), 'utf8'));
    const { certificate } = readExported(file);
    upgradeDatabaseFile(file, clock.nowMs());
    const lost = readDatabaseFile(file, (view) => {
      const nodes = listNodes(view).filter(({ state }) => state !== 'pending');
      const self = chooseMember(nodes, as, this.settings.hostName);
      const pools = listStoragePools(view, self.id).filter(({ status }) => status === 'Created');
      const hints = nodes.filter((node) => node !== self).flatMap((node) => joinHint(view, node));
      return { nodes, self, pools, hints, items: lostContent(view, nodes, manifest), notices: lossNotices(view, nodes, manifest) };
    });
    const { self } = lost;
    const address = self.identity === undefined ? undefined : this.addressFor(self);
    const former = lost.items.flatMap((item) => {
      const at = item.kind === 'member' ? concreteAddress(item.address) : undefined;
      return at === undefined ? [] : [{ name: item.name, address: at }];
    });
    refuse([
      ...(await survivorProblems(former, certificate.fingerprints)),
      ...(address === undefined ? [] : await addressProblems(address)),
      ...poolProblems(lost.pools, this.presentPools()),
    ]);
    await this.createPools(caller, lost.pools);
    this.requireEmpty();
    const beganAt = clock.timestamp();
    const pools = this.presentPools().map((pool) => withLostKeys(pool, lost.pools));
    // The former writer stays, so that its backups go on expiring.
    const { [WRITER_KEY]: _writer, ...config } = repository.config;
    prepareForSuccessor(
      file,
      { nodeId: self.id, address, pools, repository: { ...repository, config, name: manifest.repository }, endsPruning: !isLatest },
      [
        {
          kind: 'recovery',
          backedUpAt: manifest.createdAt,
          beganAt,
          until,
          notices: [...lost.notices, ...(isLatest ? [] : [PRUNING_IS_OFF])],
        },
        ...lost.items,
      ],
    );
    const { authority = '', revocations = '' } = manifest.members.find(({ id }) => id === self.id) ?? manifest.members[0] ?? {};
    const givenUp = lost.nodes.flatMap(({ name, identity }) => (identity === undefined ? [] : [{ ...identity, name, givenUpAt: beganAt }]));
    const staged: StagedSuccessor = { content: this.store.readNow(contentMark), givenUp, authority, revocations };
    await writeFile(join(folder, SUCCESSOR_FILE), JSON.stringify(staged), { mode: 0o600 });
    const becomes = address === undefined ? 'a standalone server' : `member ${quote(self.name)} at ${address}, on the embedded log`;
    const joining = [
      ...(authority === '' ? [] : ['Copy server.ca and ca.crl from this server to the other new servers, and restart them']),
      'Let new servers join as these members ("incus cluster add NAME"):',
      ...lost.hints,
    ];
    return [
      `At the next start of the daemon, this server becomes ${becomes}. Then it trusts only the clients of the lost servers`,
      ...(continues ? [] : ['Make sure that the lost servers are powered off, and run: systemctl restart incusd']),
      ...(lost.hints.length === 0 ? [] : joining),
      ...(until === undefined ? [] : [`Instances and volumes get their latest backup up to ${until}`]),
      ...(continues ? [] : ['Last, run: incus backup recover data']),
    ];
  }

  private addressFor(lost: NodeRecord): string {
    const config = this.local.config();
    return concreteAddress(config['cluster.https_address']) ?? concreteAddress(config['core.https_address']) ?? lost.address;
  }

  private presentPools(): Pool[] {
    return this.store.readNow((view) => listStoragePools(view, this.thisMember.id));
  }

  /** A creation refuses a directory or file that exists. */
  private async createPools(caller: Caller, lost: readonly Pool[]): Promise<void> {
    const present = new Set(this.presentPools().map(({ name }) => name));
    for (const pool of lost.filter(({ name }) => !present.has(name))) {
      const config = ownCreationConfig(pool, this.settings.paths.storagePools);
      await this.pools.create(caller, { name: pool.name, driver: pool.driver, description: '', config }).catch((cause: unknown) => {
        throw faultFrom(`Failed to create storage pool ${quote(pool.name)}. Create one of that name yourself, and try again`, cause);
      });
    }
  }
}
