/** A round on one container that keeps its memory. It must run only once, and only with memory that belongs to its disk. */
import assert from 'node:assert/strict';
import { messageOf } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { until } from '../../fixtures/until.js';
import type { Seeded } from '../../simulation/seeded.js';
import type { OperatedCluster } from '../cluster.js';
import { disturb, untilIdle } from '../disturb.js';
import { watchForDoubleRuns } from '../double-runs.js';
import { FollowUp } from '../follow-up.js';
import type { Finding } from '../script.js';
import type { Try } from '../tally.js';
import { MEMBERS, type Place, POOLS, PROJECTS } from '../world.js';
import { SAVED_STEPS, type SavedState, type SavedStep } from './saved-steps.js';

const NAMES = ['kept1', 'kept2'];
/** Few of its steps can have a kill. */
const KILL_FACTOR = 50;
const KILL_DELAY_MS_MAX = 2_000;
const RECOVERY_MS = 60_000;
const [OBSERVER] = MEMBERS;

export class SavedRound {
  readonly script: string[] = [];
  readonly tries: Try[] = [];
  private state: SavedState;

  constructor(
    private readonly cluster: OperatedCluster,
    private readonly random: Seeded,
    private readonly kills: number,
  ) {
    this.state = { ...this.placeBeside({}), status: 'Running', disk: '', hasMemory: false, snapshot: undefined };
  }

  async run(steps: number): Promise<Finding | undefined> {
    let kind = 'launch';
    let began = new Date().toISOString();
    try {
      const { name, member, pool } = this.state;
      await this.command(`launch tiny ${name} --target ${member} --storage ${pool} -c migration.stateful=true`);
      this.renewMarkers('first');
      for (let count = 0; count < steps; count++) {
        const other = this.placeBeside(this.state);
        const possible = Object.entries(SAVED_STEPS).flatMap(([name, choose]) => {
          const step = choose(this.state, other);
          return step === false ? [] : [{ name, step }];
        });
        const { name, step } = this.random.pick(possible);
        kind = name;
        began = new Date().toISOString();
        await this.take(kind, step);
        if (this.state.status === 'Running') this.renewMarkers(`step${count}`);
      }
      kind = 'delete';
      await this.command(`delete ${this.state.name} --force`);
      return undefined;
    } catch (error) {
      return { title: `${kind}: the result is wrong`, details: [messageOf(error), ...this.cluster.errorsSince(began)] };
    }
  }

  private placeBeside(place: Partial<Place>): Place {
    const pick = (all: readonly string[], not: string | undefined): string => this.random.pick(all.filter((one) => one !== not));
    return {
      name: pick(NAMES, place.name),
      project: pick(PROJECTS, place.project),
      pool: pick(POOLS, place.pool),
      member: pick(MEMBERS, place.member),
    };
  }

  private async take(kind: string, step: SavedStep): Promise<void> {
    const isKilled = step.afterKill !== undefined && this.random.chance(this.kills * KILL_FACTOR);
    const endWatch = watchForDoubleRuns(this.cluster, [this.state]);
    let doubles: string[];
    try {
      await (isKilled ? this.takeWithKill(step) : this.takeWhole(step));
    } finally {
      doubles = endWatch();
    }
    assert.deepEqual(doubles, []);
    this.tries.push({ kind, ending: isKilled ? 'hopeless' : 'succeeded' });
  }

  private async takeWhole({ command, after = [], changes }: SavedStep): Promise<void> {
    for (const one of [command, ...after]) await this.command(one);
    this.state = { ...this.state, ...changes };
    const { member, status, disk, hasMemory } = this.state;
    const found = await this.instance();
    assert.deepEqual([found.location, found.status, found.stateful], [member, status === 'Saved' ? 'Stopped' : status, status === 'Saved']);
    if (status === 'Running') assert.deepEqual(this.markers(), { disk, memory: hasMemory ? disk : '' });
  }

  private async takeWithKill({ command, afterKill, changes }: SavedStep): Promise<void> {
    const member = this.random.pick([this.state.member, changes.member ?? this.state.member]);
    const afterMs = Math.round(KILL_DELAY_MS_MAX * this.random.next() ** 2);
    this.script.push(`incus ${command} # kill ${member} after ${afterMs} ms`);
    const running = this.cluster.run(this.random.pick(MEMBERS), `${command} --project ${this.state.project}`);
    await disturb(this.cluster, { signal: 'SIGKILL', member, afterMs }, running);
    await running;
    await untilIdle(this.cluster, MEMBERS);
    const runs = async (): Promise<boolean> => (await this.instance()).status === 'Running';
    if (afterKill === 'start' && !(await runs())) await this.command(`start ${this.state.name}`);
    await until(runs, RECOVERY_MS, 'the container to run', 200);
    const { disk, memory } = this.markers();
    assert.deepEqual([disk, memory || disk], [this.state.disk, this.state.disk]);
    this.state = { ...this.state, status: 'Running', member: (await this.instance()).location };
  }

  private async command(command: string): Promise<void> {
    const via = this.random.pick(MEMBERS);
    const whole = `${command} --project ${this.state.project}`;
    this.script.push(`${via}: incus ${whole}`);
    await new FollowUp(this.cluster, via).run(whole);
  }

  private instance(): Promise<Instance> {
    return this.cluster.api(OBSERVER).get<Instance>(`/1.0/instances/${this.state.name}?project=${this.state.project}`);
  }

  private markers(): { readonly disk: string; readonly memory: string } {
    const [disk = '', memory = ''] = this.inGuest('cat /mark; test ! -e /dev/mark || cat /dev/mark').split('\n');
    return { disk, memory };
  }

  private renewMarkers(marker: string): void {
    this.inGuest(`echo ${marker} | tee /mark >/dev/mark`);
    this.state = { ...this.state, disk: marker, hasMemory: true };
  }

  /** The operator's own clients have no streams. */
  private inGuest(script: string): string {
    const { name, project } = this.state;
    const args = ['exec', name, '--project', project, '--', 'sh', '-c', script];
    const { status, stdout, stderr } = this.cluster.daemon(OBSERVER).incus(args, { client: 'ours' });
    assert(status === 0, `${script}: ${stderr}`);
    return stdout;
  }
}
