/** The site of docs/protection/high-availability.md on btrfs. This process is the client on its LAN, and needs a network of its own. */
import { spawnSync } from 'node:child_process';
import { chmodSync, cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { loopDevicesOf } from '../../fixtures/btrfs.js';
import { networkedBusyboxImage } from '../../fixtures/images/images.js';
import { machineFiles } from '../../fixtures/machine.js';
import { Lan } from '../../harness/daemons/lan.js';
import { ROOT } from '../../harness/root.js';
import { DATABASE, DATABASE_ADDRESS, NEIGHBOUR, NEIGHBOUR_ADDRESS } from './guests.js';
import { Host } from './host.js';
import { POSTGRES_PORT } from './postgres-connection.js';
import { postgresImage } from './postgres-image.js';

export const FLOATING_ADDRESS = '10.0.0.100';
export const THRESHOLD_S = 15;
export const INTERVAL_S = 3;
export const TOPOLOGIES = ['witness', 'three'] as const;
export type Topology = (typeof TOPOLOGIES)[number];

const AS_WITNESS = { entity: 'member', key: 'role', value: 'witness' };
const AS_VM = '--vm -c security.secureboot=false -c limits.memory=256MiB -d root,size=64MiB'.split(' ');

let made = 0;

export class Site {
  private readonly dir = mkdtempSync('/tmp/incus-ts-site-');
  readonly lan = Lan.make(`ita${process.pid}-${made++}`, 3);
  readonly hosts: readonly [Host, Host, Host];
  readonly servers: readonly Host[];

  constructor(
    topology: Topology,
    private readonly hasVm: boolean,
  ) {
    chmodSync(this.dir, 0o711);
    const environment: Record<string, string> = hasVm ? { INCUS_AGENT_PATH: machineFiles().agents } : {};
    const host = (name: string, port: number): Host => new Host(name, port, join(this.dir, name), this.lan, environment);
    this.hosts = [host('one', 0), host('two', 1), host('three', 2)];
    this.servers = topology === 'witness' ? this.hosts.slice(0, 2) : this.hosts;
  }

  async setUp(): Promise<void> {
    const [one] = this.hosts;
    this.lan.plugHere();
    await this.formCluster();
    for (const { name } of this.servers) await one.incus(`storage create default btrfs size=2GiB --target ${name}`);
    await one.incus('storage create default btrfs');
    await one.incus('network create net0 --type=mesh ipv4.address=10.50.0.1/24 ipv4.nat=true ipv4.dhcp.ranges=10.50.0.100-10.50.0.199');
    await one.incus('profile device add default root disk path=/ pool=default');
    await one.incus('profile device add default eth0 nic network=net0');
    await this.launchGuests();
    await one.incus(`network forward create net0 ${FLOATING_ADDRESS}`);
    await one.incus(`network forward port add net0 ${FLOATING_ADDRESS} tcp ${POSTGRES_PORT} ${DATABASE_ADDRESS}`);
    await one.incus(`profile set default replication.members=${this.servers.map(({ name }) => name).join()} replication.interval=1m`);
    await one.incus(`config set ${DATABASE} replication.interval=${INTERVAL_S}s`);
  }

  async setHealing(isOn: boolean): Promise<void> {
    await this.hosts[0].incus(`config set cluster.offline_threshold=${THRESHOLD_S} cluster.healing_threshold=${isOn ? THRESHOLD_S : 0}`);
  }

  /** The hosts on which the guest runs and is not frozen. */
  running(guest: string): Host[] {
    return this.servers.filter((host) => host.guest(guest)?.isFrozen === false);
  }

  /** @throws Error if the guest runs nowhere */
  hostOf(guest: string): Host {
    const [host] = this.running(guest);
    if (host === undefined) throw new Error(`${guest} does not run`);
    return host;
  }

  saveLogs(target: string): void {
    for (const { name, dir } of this.hosts)
      for (const file of ['daemon.log', 'daemon.out', 'run/fence.log'])
        if (existsSync(join(dir, file))) cpSync(join(dir, file), join(target, name, file));
  }

  async dispose(): Promise<void> {
    for (const host of this.hosts) {
      host.api.close();
      await host.cutPower();
    }
    for (const device of loopDevicesOf(this.dir)) spawnSync('losetup', ['--detach', device]);
    this.lan.dispose();
    rmSync(this.dir, { recursive: true });
  }

  private async formCluster(): Promise<void> {
    const [one, ...others] = this.hosts;
    const addressOf = ({ port }: Host): string => `${this.lan.address(port)}:8443`;
    for (const host of this.hosts) await host.boot();
    for (const host of this.hosts) await host.untilReady();
    await one.incus(`config set core.https_address=${addressOf(one)}`);
    await one.incus('cluster enable one');
    for (const host of others) {
      const cluster = {
        enabled: true,
        server_address: addressOf(host),
        cluster_token: (await one.incus(`cluster add ${host.name} --quiet`)).split('\n').at(-1),
        member_config: this.servers.includes(host) ? [] : [AS_WITNESS],
      };
      await host.run('sh', '-c', 'echo "$1" | "$0" admin init --preseed', join(ROOT, 'bin/incus'), JSON.stringify({ cluster }));
    }
  }

  private async launchGuests(): Promise<void> {
    const [one, two] = this.hosts;
    await one.incus('config set cluster.images_minimal_replica=1');
    await one.incus('image import --alias postgres', postgresImage());
    await one.incus(`launch postgres ${DATABASE} --target one -d eth0,ipv4.address=${DATABASE_ADDRESS}`);
    const image = this.hasVm ? machineFiles().image : (await networkedBusyboxImage(join(this.dir, 'image'))).metadataPath;
    await two.incus('image import --alias tiny', image);
    await two.incus(`launch tiny ${NEIGHBOUR} --target two -d eth0,ipv4.address=${NEIGHBOUR_ADDRESS}`, ...(this.hasVm ? AS_VM : []));
  }
}
