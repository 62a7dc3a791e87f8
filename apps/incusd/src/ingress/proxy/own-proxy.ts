import { randomUUID, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import type { IngressSettings } from '@incus/api/ingress/settings.js';
import { splitHostPort } from '@incus/base/host-port.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { HaproxyProcess } from '@incus/drivers/haproxy/haproxy.process.js';
import { RELAY_NAME } from '@incus/drivers/haproxy/ingress/config-words.js';
import { IngressProxy, type WantedProxy } from '@incus/drivers/haproxy/ingress/ingress-proxy.js';
import { isListenedOn, listenersOf, type Socket } from '@incus/drivers/haproxy/ingress/listeners.js';
import { readRecord, writeRecord } from '@incus/drivers/host/files/record-file.js';
import { isPresent } from '@incus/drivers/host/lanes/files.js';
import { absentAddresses, hostAddresses } from '@incus/drivers/host/network/host-addresses.js';
import { nameLookups } from '@incus/drivers/host/network/name-lookups.js';
import { BackendGuard, type GuardedBackend } from '@incus/drivers/network/firewall/backend-guard.js';
import { WorkerGuard } from '@incus/drivers/network/firewall/worker-guard.js';
import { clock } from '../../core/clock.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { ServerConfigService } from '../../server/server-config.service.js';
import { consoleSocket } from './console-socket.js';

const YEAR_MS = 365 * 86_400_000;
const ADDRESSES_MS = 10_000;

type KeyPair = ReturnType<typeof selfSignedCertificate>;

/** This member's HAProxy, and its address and key for the relay between members. */
@Injectable()
export class OwnProxy {
  /** Undefined on fake drivers. */
  readonly driver: IngressProxy | undefined;
  /** Called when HAProxy has ended, or is outdated. */
  reconcile = (): Promise<void> => Promise.resolve();
  readonly guard: BackendGuard;
  readonly workerGuard = new WorkerGuard();
  /** The tokens of trials are made from it. */
  readonly trialSecret = randomUUID();
  private pair: KeyPair | undefined;
  private resolved = { name: '', address: '' };
  private lastLookup = { wanted: '', absent: '', atMs: 0 };

  constructor(
    @Settings private readonly settings: Settings,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ServerConfigService) private readonly server: ServerConfigService,
    @Log log: Log,
  ) {
    const haproxy = new HaproxyProcess(join(settings.paths.run, 'ingress.proxy'), { kind: 'ingress', reconcile: () => this.reconcile() });
    this.guard = new BackendGuard((message) => log.warn(message));
    this.driver = settings.fake ? undefined : new IngressProxy(haproxy, (message) => log.warn(message));
  }

  get consoleSocket(): Socket | undefined {
    return consoleSocket(this.server.config());
  }

  /** @throws Fault if the proxy could not start here with these settings */
  async requireAble(settings: IngressSettings): Promise<void> {
    if (!this.thisMember.isWitness) await this.driver?.requireAble(listenersOf(settings, await this.relayAddress()));
  }

  /** The proxy binds them too, because they may appear later. */
  absentAddresses({ addresses }: IngressSettings): string[] {
    if (this.driver === undefined) return [];
    return this.thisMember.isWitness ? [...addresses] : absentAddresses(addresses);
  }

  /** The same, separated by commas. The result is cached, because the lookup reads the whole routing table. */
  cachedAbsentAddresses(settings: IngressSettings): string {
    const wanted = settings.addresses.join();
    const atMs = performance.now();
    if (wanted !== this.lastLookup.wanted || atMs - this.lastLookup.atMs > ADDRESSES_MS)
      this.lastLookup = { wanted, absent: this.absentAddresses(settings).join(), atMs };
    return this.lastLookup.absent;
  }

  /** @param hostSockets What the proxy may reach on this host. @returns False if certificates are left for a further call. */
  async converge(wanted: WantedProxy, backends: readonly GuardedBackend[], hostSockets: readonly Socket[]): Promise<boolean> {
    const { driver } = this;
    if (driver === undefined) return true;
    // A request that it sent to itself would come round for ever.
    const suspects = hostSockets.filter(({ port }) => wanted.listeners.some((listener) => listener.port === port));
    const circular = suspects.filter((socket) => isListenedOn(wanted.listeners, socket, hostAddresses(false)));
    // Members can share a host.
    const relays = wanted.members.map((address) => ({ address, port: wanted.settings.httpsPort }));
    await this.workerGuard.allowOnly([...relays, ...hostSockets.filter((socket) => !circular.includes(socket))]);
    return this.guard.around(backends, () => driver.converge({ ...wanted, trialSecret: this.trialSecret }));
  }

  async remove(): Promise<void> {
    if (this.driver === undefined) return;
    const { haproxy } = this.driver;
    await haproxy.stop();
    const wasUsed = await isPresent(haproxy.directory);
    await this.guard.remove(wasUsed);
    await this.workerGuard.remove(wasUsed);
    await haproxy.remove();
  }

  /** The IP address of its cluster address. Empty on a single server. */
  async relayAddress(): Promise<string> {
    const name = this.thisMember.isClustered ? splitHostPort(this.thisMember.address).host : '';
    if (name === '' || isIP(name) !== 0) return name;
    if (this.resolved.name !== name) this.resolved = { name, address: (await nameLookups.addressesOf(name))[0]?.address ?? '' };
    return this.resolved.address;
  }

  /** Not the member's own key, which would make a compromised proxy an administrator. It is kept, because a new one reloads every proxy. */
  async relayKey(): Promise<KeyPair> {
    if (this.pair !== undefined) return this.pair;
    const path = join(this.settings.paths.dir, 'ingress-relay.key');
    const stored = await readRecord<KeyPair>(path);
    if (stored !== undefined && Date.parse(new X509Certificate(stored.certificate).validTo) > clock.nowMs() + YEAR_MS)
      return (this.pair = stored);
    const now = new Date(clock.nowMs() - YEAR_MS);
    const made = selfSignedCertificate({ commonName: randomUUID(), usage: 'both', dnsNames: [RELAY_NAME], curve: 'prime256v1', now });
    await writeRecord(path, made);
    return (this.pair = made);
  }
}
