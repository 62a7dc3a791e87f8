/** The stack "shop" as its user expects it, and what steps do to it. Each method throws if the cluster answers differently. */
import assert from 'node:assert/strict';
import { messageOf } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Stack } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { until } from '../../fixtures/until.js';
import type { Seeded } from '../../simulation/seeded.js';
import type { OperatedCluster } from '../cluster.js';
import { LOCAL_POOLS, MEMBERS, REPOSITORY } from '../world.js';
import { policyOf, requireProtection, SCHEDULE } from './protection-rule.js';
import { composeText, type FileVolume, instanceOf, newVolume, type StackFile, volumesOf } from './stack-file.js';
import { buildIn } from './stack-images.js';
import { addressCommands, placeOf, requireAddresses } from './stack-address.js';

/** `until` waits five times as long. */
const WAIT_MS = 10_000;
/** Each look costs the members several reads through the log, and a failover takes half a minute. */
const LOOK_MS = 500;

/** What a rollback or a restore brings back. */
export interface Content {
  readonly file: StackFile;
  /** The marker of each volume, by its key. */
  readonly data: ConfigMap;
  /** The build of the image, by instance. An apply may give a service either of two, so it can be missing. */
  readonly builds: ConfigMap;
}

export class ProtectedStack {
  readonly script: string[] = [];
  content: Content;
  /** Of the latest backup. */
  backup: Content | undefined;
  member: string = MEMBERS[0];
  /** Gets the commands. */
  via: string = MEMBERS[0];
  private policy: ConfigMap = {};
  private names = 0;
  private hasAddresses = false;

  constructor(
    readonly cluster: OperatedCluster,
    readonly random: Seeded,
  ) {
    const db = { name: 'db', release: 1, volume: newVolume('data', random.pick(LOCAL_POOLS)) };
    this.content = { file: [db, { name: 'web', release: 1, hasPort: true }], data: {}, builds: {} };
  }

  get file(): StackFile {
    return this.content.file;
  }

  get anyInstance(): string {
    return instanceOf(this.random.pick(this.file));
  }

  get otherMember(): string {
    return this.random.pick(MEMBERS.filter((one) => one !== this.member));
  }

  /** No step has used it before. */
  freshName(): string {
    return `s${++this.names}`;
  }

  textOf(file: StackFile): string {
    return composeText(file, this.cluster.images.image);
  }

  /** @returns What the last one has printed. */
  async incus(...commands: readonly string[]): Promise<string> {
    let said = '';
    for (const command of commands) said = await this.send(command);
    return said;
  }

  async send(command: string, input?: string): Promise<string> {
    this.script.push(`${this.via}: incus ${command}`);
    const { status, stdout, stderr } = await this.cluster.run(this.via, command, input);
    if (stderr !== '')
      this.script.push(
        ...stderr
          .trim()
          .split('\n')
          .map((line) => `  ${line}`),
      );
    if (status !== 0) throw new Error(`incus ${command}: ${stderr.trim()}`);
    return stdout + stderr;
  }

  /** @param command Reads `$PWD/shop/compose.yaml`, or its standard input. */
  async apply(file = this.file, command = 'apply -f $PWD/shop --prune --yes'): Promise<void> {
    const text = this.textOf(file);
    this.script.push(`# the file: ${JSON.stringify(file)}`);
    this.cluster.write('shop/compose.yaml', text);
    await this.send(command, text);
    this.content = { ...this.content, file, builds: {} };
  }

  /** Publishes a new image, which the commands must give to all services. */
  async updateImage(...commands: readonly string[]): Promise<void> {
    const build = this.cluster.images.publish();
    this.script.push(`# the tag gets build ${build}`);
    await this.incus(...commands);
    this.content = { ...this.content, builds: Object.fromEntries(this.file.map((one) => [instanceOf(one), build])) };
  }

  /** By the name of the stack, or by those of its services. */
  async protect(isByStack = this.random.chance(0.5)): Promise<void> {
    if (isByStack) await this.enable();
    else await this.incus(`protection enable ${this.file.map(instanceOf).join(' ')} --no-backups`).then(() => this.scheduleOnService());
    await this.promise();
  }

  private async enable(): Promise<void> {
    const said = await this.incus(`protection enable shop --schedule ${SCHEDULE}`);
    if (said.includes('Make a backup of stack')) this.backup = this.content;
  }

  async scheduleOnService(): Promise<void> {
    await this.incus(`config set ${this.anyInstance} backups.repository=${REPOSITORY} backups.schedule=${SCHEDULE}`);
  }

  /** After a command that was asked to change the protection. From now on every service must have the keys that the first has. */
  async promise(): Promise<void> {
    const policy = policyOf(await this.cluster.api(this.via).get<Instance>(`/1.0/instances/${instanceOf(this.file[0])}`));
    this.policy = { ...policy, 'backups.repository': REPOSITORY, 'backups.schedule': SCHEDULE };
  }

  async addAddresses(): Promise<void> {
    await this.incus(...addressCommands(await placeOf(this.cluster, this.via, instanceOf(this.file[0]))));
    this.hasAddresses = true;
  }

  async backUp(command = `backup create ${REPOSITORY} --stack shop`): Promise<Content> {
    await this.incus(command);
    return (this.backup = this.content);
  }

  /** The stack runs whole on one member, is protected no less, and has its content and addresses. It then gets new data. */
  async check(): Promise<void> {
    await this.untilProtected();
    if (this.hasAddresses)
      await requireAddresses(this.cluster.api(this.via), await placeOf(this.cluster, this.via, instanceOf(this.file[0])));
    this.checkContent();
  }

  untilProtected(): Promise<void> {
    return this.eventually('the stack to run with its protection', async () => {
      const instances = await this.requireRunning();
      const backedUp = this.backup?.file.map(instanceOf) ?? [];
      await requireProtection(this.cluster.api(this.via), instances, { policy: this.policy, backedUp });
    });
  }

  /** Also finds its member. */
  async requireRunning(): Promise<Instance[]> {
    const api = this.cluster.api(this.via);
    const { status, services } = await api.get<Stack>('/1.0/x-stacks/shop');
    const [member = '', ...others] = new Set(services.map(({ location }) => location));
    assert(status === 'Running' && others.length === 0, `the stack is ${status}: ${JSON.stringify(services)}`);
    this.member = member;
    const instances = await api.get<Instance[]>('/1.0/instances?recursion=1');
    const releases = Object.fromEntries(instances.map(({ name, config }) => [name, config['environment.RELEASE']]));
    assert.deepEqual(releases, Object.fromEntries(this.file.map((one) => [instanceOf(one), String(one.release)])));
    return instances;
  }

  /** Reads the pools. */
  checkContent(): void {
    const { file, data, builds } = this.content;
    const { markers } = this.cluster;
    const place = { project: 'default', member: this.member };
    const holderOf = ({ name, pool }: FileVolume) => ({ ...place, name, pool, type: 'filesystem' }) as const;
    for (const volume of volumesOf(file).filter(({ key }) => key in data))
      assert.equal(markers.read(holderOf(volume)), data[volume.key], `the data of volume ${volume.name}`);
    const buildOf = (name: string): string => buildIn(markers.runtimeConfigOf({ ...place, name, pool: 'default', type: 'container' }));
    const found = Object.fromEntries(file.map(instanceOf).map((name) => [name, buildOf(name)]));
    for (const [name, build] of Object.entries(found)) assert.equal(build, builds[name] ?? build, `the image of ${name}`);
    this.content = { file, builds: found, data: Object.fromEntries(volumesOf(file).map((one) => [one.key, markers.write(holderOf(one))])) };
  }

  /** @throws The last error of `assertion` */
  async eventually(what: string, assertion: () => Promise<unknown>, waitMs = WAIT_MS): Promise<void> {
    let problem = '';
    const holds = (): Promise<boolean> =>
      assertion().then(
        () => true,
        (error: unknown) => {
          problem = messageOf(error);
          return false;
        },
      );
    await until(holds, waitMs, what, LOOK_MS).catch((error: unknown) => {
      throw new Error(`${messageOf(error)}: ${problem}`, { cause: error });
    });
  }
}

/** By their names, each with its weight. Slow steps have a small one. */
export type ProtectedSteps = Readonly<Record<string, readonly [weight: number, take: (stack: ProtectedStack) => Promise<unknown>]>>;
