import { Inject, Injectable } from '@nestjs/common';
import { rm } from 'node:fs/promises';
import { invalid } from '@incus/base/fault.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { Undo } from '@incus/base/undo.js';
import type { Cluster, ClusterPut } from '@incus/api/cluster/cluster.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { becomeFirstNode } from '@incus/db/repositories/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import { Settings } from '../config/settings.js';
import { lifecycleEvent } from '../events/event-hub.js';
import { parseListenAddress } from '../http/listeners.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { createCertificate, MemberIdentity, saveCertificate, ServerCertificate, type ShownCertificate } from '../member/certificate.js';
import { HttpsListener } from '../server/https-listener.js';
import { ownVersion } from './members/own-version.js';
import { LocalStoreOf, StoreOf } from '../store.port.js';
import { ClusterJoin } from './join/cluster-join.service.js';
import { logAddressFor, type MemberLogs, MemberLogsOf } from './log/member-log.js';
import { memberKeysOf } from './members/member-keys.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';

/** `/1.0/cluster`: whether this server is clustered, and how it enables clustering or joins a cluster. */
@Injectable()
export class ClusterService {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @MemberLogsOf private readonly logs: MemberLogs,
    @MemberIdentity private readonly identity: ServerCertificate,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ClusterJoin) private readonly joining: ClusterJoin,
  ) {}

  async show(): Promise<Cluster> {
    const { isClustered, name } = this.thisMember;
    const member_config = await this.store.read((view) => memberKeysOf(view, this.thisMember));
    return { server_name: isClustered ? name : '', enabled: isClustered, member_config };
  }

  /** @returns Undefined when there was nothing to wait for. */
  async change(caller: Caller, put: ClusterPut): Promise<Operation | undefined> {
    if (put.server_name === '' && put.enabled && put.cluster_token === '') throw invalid('ServerName is required when enabling clustering');
    if (!put.enabled) throw invalid('A member cannot disable clustering itself. Run "incus cluster remove" instead');
    if (this.thisMember.isClustered) throw invalid('This server is already clustered');
    return put.cluster_address === '' && put.cluster_token === '' ? this.begin(caller, put.server_name) : this.join(caller, put);
  }

  private begin(caller: Caller, name: string): Operation {
    requireName(instanceNameError, name);
    const address = this.ownAddress();
    return this.operations.begin(caller, {
      description: 'Creating bootstrap node',
      project: '',
      resources: { cluster: [] },
      run: () => Undo.run((undo) => this.bootstrap(undo, caller, name, address)),
    });
  }

  private join(caller: Caller, put: ClusterPut): Operation {
    if (put.cluster_certificate === '') throw invalid('No target cluster member certificate provided');
    if (put.server_address === '') throw invalid('No server address provided for this member');
    const server_address = fullAddress(put.server_address);
    return this.operations.begin(caller, {
      description: 'Joining cluster',
      project: '',
      resources: { cluster: [] },
      run: (operation) => this.joining.run(caller, { ...put, server_address }, operation),
    });
  }

  /** Opens the single-member group to other members. The database and the log stay as they are. */
  private async bootstrap(undo: Undo, caller: Caller, name: string, address: string): Promise<void> {
    const { paths, hostName } = this.settings;
    const shared = await createCertificate(hostName);
    const certificatePaths = { certificate: paths.clusterCertificate, key: paths.clusterKey };
    await saveCertificate(certificatePaths, shared);
    undo.add('delete the cluster certificate', async () => {
      for (const path of Object.values(certificatePaths)) await rm(path, { force: true });
    });
    const before = this.local.logPlace();
    const place = { ...before, listen: logAddressFor(address) };
    this.local.setLogPlace(place);
    undo.add('disconnect the other members', () => this.local.setLogPlace(before));
    const reopen = async (at: typeof place): Promise<void> =>
      this.store.exchangeLog(this.store.cluster, async () => (await this.logs.open(at, [])).log);
    undo.add('restore the standalone log', () => reopen(before));
    await reopen(place);
    const listens = this.local.config()['cluster.https_address'] ?? '';
    await this.https.listenOn({ cluster: address });
    undo.add('restore the previous listener', () => this.https.listenOn({ cluster: listens }));
    await this.store.caughtUp(10_000);
    const identity = {
      member: this.thisMember.logId,
      raftAddress: place.listen,
      fingerprint: this.identity.fingerprint,
      certificate: this.identity.certificate,
    };
    await this.store.transaction(async (tx) => {
      becomeFirstNode(tx, this.thisMember.id, { name, address, ...ownVersion() }, identity);
      tx.emit(lifecycleEvent(caller, { action: 'cluster-enabled', path: ['cluster', name] }));
    });
    // Nothing can fail from here on.
    this.local.updateConfig({ 'cluster.https_address': address });
    this.shown.replace(shared);
    this.https.renew();
  }

  /** The address at which the other members will reach this one. @throws Fault `invalid` if none is configured */
  private ownAddress(): string {
    const config = this.local.config();
    const text = config['cluster.https_address'] ?? config['core.https_address'] ?? '';
    if (text === '') throw invalid('Set core.https_address or cluster.https_address to the address of this server first');
    const address = fullAddress(text);
    if (/^(?:0\.0\.0\.0|\[::\]|):/.test(address))
      throw invalid(
        `Cannot use wildcard core.https_address "${text}" for cluster.https_address. Please specify a new cluster.https_address or core.https_address`,
      );
    return address;
  }
}

function fullAddress(text: string): string {
  const { host, port } = parseListenAddress(text, 8443);
  return joinHostPort(host, port);
}
