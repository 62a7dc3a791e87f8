/** The three members that the operator works on. */
import { execFile, execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { programOf, type TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { Api } from '../harness/daemons/api-call.js';
import { ROOT } from '../harness/root.js';
import { Markers } from './markers.js';
import { observe } from './observe.js';
import { MEMBERS, SHARED_POOL, type World } from './world.js';

/** A command that takes longer hangs. */
const COMMAND_MS = 120_000;
export const HANG = 'no answer in time';

export class OperatedCluster {
  readonly markers = new Markers((member, pool) => join(this.daemon(member).dir, 'storage-pools', pool));
  /** The client's working directory, which gets the exports. */
  private readonly work = mkdtempSync(join(tmpdir(), 'incus-ts-operator-'));

  private constructor(
    private readonly members: FakeCluster,
    private readonly isReal: boolean,
  ) {}

  static async start(isReal: boolean): Promise<OperatedCluster> {
    const members = await (isReal ? FakeCluster.startReal('operator', MEMBERS.length) : FakeCluster.start('operator', MEMBERS.length));
    const cluster = new OperatedCluster(members, isReal);
    await cluster.fill().catch(async (error: unknown) => {
      await cluster.dispose();
      throw error;
    });
    return cluster;
  }

  private async fill(): Promise<void> {
    const shared = join(this.work, SHARED_POOL);
    chmodSync(this.work, 0o711);
    mkdirSync(shared, { mode: 0o711 });
    execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), this.work, ...(this.isReal ? [] : ['--fake'])]);
    for (const command of [
      'storage create default dir',
      'storage create other dir',
      `storage create ${SHARED_POOL} dir dir.shared=true ${MEMBERS.map((member) => `--member-config ${member}:source=${shared}`).join(' ')}`,
      'profile device add default root disk path=/ pool=default',
      'project create team -c features.images=false -c features.profiles=false',
      'image import image.tar.xz --alias tiny',
    ]) {
      const error = await this.run(MEMBERS[0], command);
      if (error !== undefined) throw new Error(`incus ${command}: ${error}`);
    }
  }

  daemon(member: string): TestDaemon {
    return this.members.member(Number(member.slice(1)));
  }

  /** @returns The error message, if the command fails. */
  run(member: string, command: string): Promise<string | undefined> {
    const env = { ...process.env, INCUS_DIR: this.daemon(member).dir, INCUS_CONF: join(this.work, 'client') };
    const options = { env, cwd: this.work, timeout: COMMAND_MS, killSignal: 'SIGKILL' } as const;
    return new Promise((resolve) => {
      execFile(programOf('ours'), command.trim().split(/ +/), options, (error, _stdout, stderr) =>
        resolve(error === null ? undefined : error.killed === true ? HANG : stderr.trim() || error.message),
      ).stdin?.end();
    });
  }

  async observe(member: string): Promise<World> {
    const api = new Api(join(this.daemon(member).dir, 'unix.socket'));
    return observe(api, this.markers).finally(() => api.close());
  }

  async dispose(): Promise<void> {
    if (this.isReal) for (const project of ['default', 'team']) await this.run(MEMBERS[0], `stop --all --force --project ${project}`);
    for (const member of MEMBERS) await this.daemon(member).discard();
    await this.members.dispose();
    rmSync(this.work, { recursive: true });
  }
}
