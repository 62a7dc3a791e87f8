/** The three members that the operator works on. */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { Hosts } from '../fixtures/hosts.js';
import { markedVma } from '../fixtures/images/foreign-guests.js';
import { killDnsmasqs } from '../fixtures/mesh-pair.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { Api } from '../harness/daemons/api-call.js';
import { ROOT } from '../harness/root.js';
import { powerOff } from '../fixtures/fence.js';
import { Clients, type Reply } from './clients.js';
import type { Link } from './cuts.js';
import { Lists } from './lists.js';
import { Markers } from './markers.js';
import { observe } from './observe.js';
import { MEMBERS, PROXMOX_FILE, REPOSITORY, SHARED_POOL, UPLOAD, type World } from './world.js';
import { Disks } from './disks.js';
import { StackImages } from './protected/stack-images.js';

export const RESTIC = join(ROOT, '.build/native/restic');
const ENVIRONMENT = { INCUS_TEST_BLOCKING_CALLS: '1', INCUS_REBOOT_COMMAND: `exec ${join(ROOT, 'bin/incus')} admin shutdown` };

interface ClusterOptions extends Readonly<Record<'isReal' | 'canStall' | 'canCut', boolean>> {
  /** Only the first member runs, until {@link OperatedCluster.form}. */
  readonly isSingle?: boolean;
  /** Of the daemons and the client, until {@link OperatedCluster.upgrade}. */
  readonly installation?: string | undefined;
}

export class OperatedCluster {
  private clients: Clients;
  private members: FakeCluster | undefined;
  private readonly lists = new Lists();
  private readonly reported = new Set<string>();
  private readonly apis = new Map<string, Api>();
  private readonly addresses = new Map<string, string>();
  readonly markers = new Markers((member, pool) =>
    pool === SHARED_POOL ? join(this.work, SHARED_POOL) : join(this.daemon(member).dir, 'storage-pools', pool),
  );

  private constructor(
    private readonly daemons: readonly TestDaemon[],
    private readonly hosts: Hosts | undefined,
    readonly disks: Disks | undefined,
    readonly images: StackImages,
    /** The client's working directory, `$PWD` in commands. */
    private readonly work: string,
    readonly isReal: boolean,
  ) {
    this.clients = new Clients(work, this.daemon(MEMBERS[0]).installation);
  }

  static async start({ isReal, canStall, canCut, isSingle = false, installation = ROOT }: ClusterOptions): Promise<OperatedCluster> {
    const work = mkdtempSync(join(tmpdir(), 'incus-ts-operator-'));
    mkdirSync(join(work, SHARED_POOL), { mode: 0o711 });
    const disks = canStall ? await Disks.make(join(work, SHARED_POOL)) : undefined;
    let hosts: Hosts | undefined;
    let images: StackImages;
    try {
      hosts = isReal || canCut ? await Hosts.make(MEMBERS.length) : undefined;
      images = await StackImages.start(work, hosts?.all ?? [], isReal);
    } catch (error) {
      hosts?.dispose();
      await disks?.dispose();
      throw error;
    }
    const daemons = MEMBERS.map((member, at) => {
      const directory = disks?.directoryOf(member) ?? mkdtempSync(`/tmp/incus-ts-operator-${at + 1}-`);
      chmodSync(directory, 0o711);
      const daemon = TestDaemon.at(directory, isReal ? [] : ['--fake'], hosts?.all[at]?.within);
      daemon.installation = installation;
      daemon.environment = { ...ENVIRONMENT, ...images.environment, ...(installation !== ROOT && { INCUS_RESTIC: RESTIC }) };
      return daemon;
    });
    const cluster = new OperatedCluster(daemons, hosts, disks, images, work, isReal);
    try {
      await cluster.fill();
      if (!isSingle) await cluster.form();
    } catch (error) {
      await cluster.dispose();
      throw error;
    }
    return cluster;
  }

  /** Starts the first member as a single server. */
  private async fill(): Promise<void> {
    chmodSync(this.work, 0o711);
    await this.daemon(MEMBERS[0]).launch();
    writeFileSync(join(this.work, PROXMOX_FILE), markedVma());
    writeFileSync(join(this.work, UPLOAD), UPLOAD);
    for (const command of [
      // Whichever member is removed, another one has the image.
      'config set cluster.images_minimal_replica=-1',
      ...(this.isReal ? ['config set ingress.address=0.0.0.0'] : []),
      'storage create default dir',
      'storage create other dir',
      'profile device add default root disk path=/ pool=default',
      // Far longer than a round, and shorter than a jump of a clock.
      'profile set default snapshots.expiry=1d',
      'project create team -c features.images=false -c features.profiles=false',
    ])
      await this.output(MEMBERS[0], command);
  }

  async form(): Promise<void> {
    for (const member of MEMBERS.slice(1)) await this.daemon(member).launch();
    this.members = await FakeCluster.form('operator', this.daemons, this.hosts?.all);
    const sources = MEMBERS.map((member) => `--member-config ${member}:source=$PWD/${SHARED_POOL}`);
    await this.output(MEMBERS[0], `storage create ${SHARED_POOL} dir dir.shared=true ${sources.join(' ')}`);
    const image = execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), this.work, ...(this.isReal ? [] : ['--fake'])]);
    await this.output(MEMBERS[0], `image import ${basename(image.toString().trim())} --alias tiny`);
    const listed = await this.api(MEMBERS[0]).get<{ server_name: string; url: string }[]>('/1.0/cluster/members?recursion=1');
    for (const { server_name, url } of listed) this.addresses.set(server_name, new URL(url).host);
  }

  /** Gives the client and one daemon after the other this version. */
  async upgrade(): Promise<void> {
    this.clients.close();
    this.clients = new Clients(this.work);
    for (const daemon of this.daemons) {
      daemon.installation = ROOT;
      if (!daemon.isRunning) continue;
      await daemon.stop();
      await daemon.launch();
    }
  }

  /** @param path Below the client's working directory. */
  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.work, path)), { recursive: true });
    writeFileSync(join(this.work, path), text);
  }

  /** Removes the exports and backups of the last round. */
  async clearArchive(): Promise<void> {
    for (const name of ['exports', REPOSITORY]) rmSync(join(this.work, name), { recursive: true, force: true });
    mkdirSync(join(this.work, 'exports'));
    await quickRepository(join(this.work, REPOSITORY), REPOSITORY);
  }

  daemon(member: string): TestDaemon {
    const daemon = this.daemons[Number(member.slice(1)) - 1];
    if (daemon === undefined) throw new Error(`there is no member ${member}`);
    return daemon;
  }

  cut([from, to]: Link): void {
    if (this.hosts === undefined) throw new Error('the cluster has no links that can be cut');
    this.hosts.lan.cut(Number(from.slice(1)) - 1, Number(to.slice(1)) - 1);
  }

  restoreLinks(): void {
    this.hosts?.lan.heal();
  }

  address(member: string): string {
    return this.addresses.get(member) ?? '';
  }

  api(member: string): Api {
    const api = this.apis.get(member) ?? new Api(join(this.daemon(member).dir, 'unix.socket'));
    this.apis.set(member, api);
    return api;
  }

  run(member: string, command: string, input = ''): Promise<Reply> {
    const environment = { INCUS_DIR: this.daemon(member).dir, INCUS_CONF: join(this.work, 'client') };
    const args = command.replaceAll('$PWD', this.work).trim().split(/ +/);
    return this.clients.run({ args, environment, input });
  }

  /** @param rows A table, with a condition or without. */
  async count(member: string, rows: string): Promise<number> {
    return Number((await this.row(member, `SELECT count(*) FROM ${rows}`))[0]);
  }

  /** The first row of a query's result. */
  async row(member: string, query: string): Promise<unknown[]> {
    const body = { database: 'global', query };
    const { status, error, metadata } = await this.api(member).call('POST', '/internal/sql', { body });
    if (status !== 200) throw new Error(`POST /internal/sql: ${status} ${error}`);
    return (metadata as { Results: [{ rows: [unknown[]] }] }).Results[0].rows[0];
  }

  /** The preseed with which a removed member joins again. */
  async preseed(member: string, introducer: string): Promise<string> {
    const token = (await this.output(introducer, `cluster add ${member} --quiet`)).trim().split('\n').at(-1);
    const source = { entity: 'storage-pool', name: SHARED_POOL, key: 'source', value: join(this.work, SHARED_POOL) };
    return JSON.stringify({
      cluster: { enabled: true, server_address: this.addresses.get(member), cluster_token: token, member_config: [source] },
    });
  }

  /** @param isAfresh Also reads the lists whose rows have not changed. */
  observe(member: string, isAfresh: boolean): Promise<World> {
    if (isAfresh) this.lists.forget();
    return observe(this.api(member), this.lists, this.markers);
  }

  /** What the members have logged as errors since then, or written to standard error since the last call. */
  errorsSince(time: string): string[] {
    return this.started.flatMap((member) => {
      const { log, output } = this.daemon(member);
      const lines = [
        ...log.split('\n').filter((line) => (/"level":[56]0,"time":"([^"]+)/.exec(line)?.[1] ?? '') >= time),
        ...output.split('\n'),
      ];
      const unseen = lines.filter((line) => line !== '' && !this.reported.has(line));
      for (const line of unseen) this.reported.add(line);
      return unseen.slice(-5).map((line) => `${member} logged: ${line}`);
    });
  }

  async dispose(): Promise<void> {
    if (this.isReal)
      for (const member of this.started)
        for (const project of ['default', 'team']) await this.run(member, `stop --all --force --project ${project}`);
    this.clients.close();
    for (const api of this.apis.values()) api.close();
    for (const daemon of this.started.map((member) => this.daemon(member))) {
      await powerOff(daemon);
      if (this.isReal) killDnsmasqs(daemon);
    }
    for (const daemon of this.daemons) await daemon.discard();
    await this.members?.dispose();
    await this.images.stop();
    this.hosts?.dispose();
    await this.disks?.dispose();
    rmSync(this.work, { recursive: true });
  }

  private get started(): string[] {
    return MEMBERS.filter((member) => existsSync(join(this.daemon(member).dir, 'run')));
  }

  private async output(member: string, command: string): Promise<string> {
    const { status, stdout, stderr } = await this.run(member, command);
    if (status !== 0) throw new Error(`incus ${command}: ${stderr}`);
    return stdout;
  }
}
