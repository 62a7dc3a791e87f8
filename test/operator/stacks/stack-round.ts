/** A round on one stack. After each command, also with a killed member, the stack must be whole: one version, on one member, with its data. */
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Stack } from '@incus/api/server/stack.js';
import { until } from '../../fixtures/until.js';
import type { Seeded } from '../../simulation/seeded.js';
import type { OperatedCluster } from '../cluster.js';
import { disturb, untilIdle } from '../disturb.js';
import type { Finding } from '../script.js';
import { BLANK, MEMBERS, POOLS, REPOSITORY, type World } from '../world.js';
import { SERVICES, STACK_STEPS, type StackState, type StackStep } from './stack-steps.js';
import type { Try } from '../tally.js';
import { FollowUp } from '../follow-up.js';
import { addRepository, deleteRepository } from '../steps/backups.js';

/** Workflows are there for crashes, so this round has more of them than the others. */
const KILL_FACTOR = 20;
const KILL_DELAY_MS_MAX = 2_000;
const RECOVERY_MS = 90_000;
const [OBSERVER] = MEMBERS;

const distinct = (values: readonly string[]): string => [...new Set(values)].join(' and ');
const dataOf = ({ volumes }: World): string[] =>
  SERVICES.flatMap((service) => Object.values(volumes).flatMap(({ name, marker }) => (name === service ? [marker] : [])));

export class StackRound {
  readonly script: string[] = [];
  readonly tries: Try[] = [];
  private state: StackState = {
    status: 'Down',
    release: '',
    file: '',
    data: SERVICES.map(() => BLANK),
    member: '',
    schedule: '',
    checkpoint: undefined,
  };

  constructor(
    private readonly cluster: OperatedCluster,
    private readonly random: Seeded,
    private readonly kills: number,
  ) {}

  async run(steps: number): Promise<Finding | undefined> {
    const pool = this.random.pick(POOLS);
    this.script.push(`# in the pool ${pool}`);
    const added = await this.cluster.run(OBSERVER, addRepository().command, REPOSITORY);
    if (added.status !== 0) return { title: 'the repository cannot be added', details: [added.stderr] };
    for (let count = 0; count < steps; count++) {
      const choice = { pool, release: String(1000 + count), member: this.random.pick(MEMBERS.filter((one) => one !== this.state.member)) };
      const possible = Object.entries(STACK_STEPS).flatMap(([kind, { choose }]) => {
        const step = choose(this.state, choice);
        return step === false ? [] : [{ kind, step }];
      });
      const { kind, step } = this.random.pick(possible);
      const began = new Date().toISOString();
      const details = await this.take(kind, step).catch((error: unknown) => [messageOf(error)]);
      if (details.length > 0) return { title: `${kind}: the result is wrong`, details: [...details, ...this.cluster.errorsSince(began)] };
    }
    await this.runAll(OBSERVER, [deleteRepository().command]);
    const { status, stderr } = await this.cluster.run(OBSERVER, 'stack down shop --volumes --yes');
    return status === 0 ? undefined : { title: 'the stack cannot be deleted', details: [stderr] };
  }

  /** @returns What is wrong. */
  private async take(kind: string, step: StackStep): Promise<string[]> {
    const via = this.random.pick(MEMBERS);
    await this.runAll(via, step.before);
    const victim =
      step.before === undefined && this.random.chance(this.kills * KILL_FACTOR) ? this.random.pick([via, ...MEMBERS]) : undefined;
    const afterMs = Math.round(KILL_DELAY_MS_MAX * this.random.next() ** 2);
    this.script.push(`${via}: incus ${step.command} # ${kind}${victim === undefined ? '' : `; kill ${victim} after ${afterMs} ms`}`);
    const running = this.cluster.run(via, step.command, step.input);
    if (victim !== undefined) await disturb(this.cluster, { signal: 'SIGKILL', member: victim, afterMs }, running);
    const { status, stderr } = await running;
    await until(async () => (await this.cluster.count(OBSERVER, 'workflows').catch(() => 1)) === 0, RECOVERY_MS, 'the recovery', 200);
    if (victim !== undefined) await untilIdle(this.cluster, MEMBERS);
    const isAsPlanned = step.fails === undefined ? status === 0 : status !== 0 && step.fails.test(stderr);
    if (!isAsPlanned && (victim === undefined || status === 0)) return [stderr || 'It succeeded, but must fail'];
    this.tries.push({ kind, ending: isAsPlanned ? 'succeeded' : 'refused' });
    await this.runAll(via, step.after);
    const again = !isAsPlanned && step.isRepeated ? await this.cluster.run(via, step.command, step.input) : undefined;
    const after = { ...this.state, ...step.changes };
    const wrong = await this.adopt(isAsPlanned || step.isRepeated ? [after] : [after, this.state]);
    return wrong.length === 0 ? [] : [stderr, again?.stderr ?? '', ...wrong];
  }

  private async runAll(via: string, commands: readonly string[] = []): Promise<void> {
    for (const command of commands) {
      this.script.push(`${via}: incus ${command}`);
      await new FollowUp(this.cluster, via).run(command);
    }
  }

  /** Continues from the state that the cluster shows, if it is one of these. A member that was killed may still clean up. */
  private async adopt(allowed: readonly StackState[]): Promise<string[]> {
    let wrong: string[] = [];
    const isAllowed = async (): Promise<boolean> => {
      const world = await this.cluster.observe(OBSERVER, true);
      const seen = await this.observe(world);
      const anyMember = MEMBERS.find((one) => one === seen.member) ?? '';
      const states = allowed.map((state) => ({ ...state, member: state.member || anyMember }));
      const found = states.find((state) => isDeepStrictEqual(visiblePart(state), seen));
      wrong = [...states.map((state) => `allowed ${JSON.stringify(visiblePart(state))}`), `found ${JSON.stringify(seen)}`];
      if (found === undefined) return false;
      this.cluster.markers.renew(world);
      this.state = { ...found, data: dataOf(world) };
      return true;
    };
    return until(isAllowed, RECOVERY_MS / 3, 'an allowed state', 500).then(
      () => [],
      (error: unknown) => [messageOf(error), ...wrong],
    );
  }

  private async observe(world: World): Promise<ReturnType<typeof visiblePart>> {
    const api = this.cluster.api(OBSERVER);
    const { status, checkpoint } = await api.get<Stack>('/1.0/x-stacks/shop');
    const services = await api.get<Instance[]>('/1.0/instances?recursion=1');
    return {
      status,
      services: services.length,
      release: distinct(services.map(({ config }) => config['user.note'] ?? '')),
      member: distinct(services.map(({ location }) => location)),
      schedule: services.find(({ name }) => name === SERVICES[0])?.config['snapshots.schedule'] ?? '',
      file: (await this.cluster.run(OBSERVER, 'stack cat shop')).stdout,
      hasCheckpoint: checkpoint !== null,
      data: dataOf(world),
    };
  }
}

function visiblePart({ status, release, file, member, schedule, checkpoint, data }: StackState) {
  const ofServices = status === 'Down' ? { services: 0, release: '', schedule: '' } : { services: SERVICES.length, release, schedule };
  return { status, ...ofServices, file, member, hasCheckpoint: checkpoint !== undefined, data };
}
