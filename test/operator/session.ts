/** Runs actions on a cluster that is empty at first, and judges each by the model. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Protection } from '@incus/api/cluster/protection.js';
import { messageOf } from '@incus/base/fault.js';
import { HANG, type Reply } from './clients.js';
import type { OperatedCluster } from './cluster.js';
import { differences } from './compare.js';
import { bootAfterShutdown, disturb, untilIdle } from './disturb.js';
import { routeProblems } from './ingress-check.js';
import { MeshCheck } from './mesh/mesh-check.js';
import { OutageRun } from './outage.js';
import { type Attempt, certainArchive, ordersOf, predict, wasDue } from './outcomes.js';
import { isListOnBridge } from './steps/egress.js';
import { matches } from './routes.js';
import { type Action, type Command, type Finding, nameOf, type Outage } from './script.js';
import { emptyArchive, emptyWorld, Impossible, isEmpty, MEMBERS, type State } from './world.js';
import { duringClockJump } from './clock-jumps.js';
import { FollowUp } from './follow-up.js';
import type { Try } from './tally.js';

/** A member may finish its clean-up after the reply, and recovers in the background after a restart. */
const CLEAN_UP_MS = 5_000;
const RECOVERY_MS = 45_000;
const LATE_REQUEST_MS = 3_000;
const BUG = /internal (server )?error|unexpected error|SQLITE_|TypeError|invariant/i;
/** With all members up, no error of the system reaches the user either. */
const SYSTEM_ERROR = /\bE(?!RROR|VACUAT)[A-Z]{4,}\b/;
const UNKNOWN_OUTCOME = /may have succeeded|is not known|saved but not in effect/;
/** The other command changed the object after the client had read it, broke off its export or backup, or changed what a replica was being updated from. */
const LOST_RACE =
  /ETag doesn't match|interrupted by a request to|came into use while|moved during its backup|The replica on "\w+" was not updated|has no complete replica/;
/** These change the devices of instances without their locks. A copy, a new disk or the update of a replica may then have the old name. */
const RENAMES = /^(rename a volume|move a volume to a pool)$/;
const MISSING_REFERENCE = /has no volume|volumes of the instance were changed during/;
/** Only the start after the change has failed. */
const DONE_BUT_STOPPED = /is restored, but the instance did not start.*Storage pool volume not found/;
const WRONG_MESH = 'a mesh network is wrong';
const WRONG_ROUTE = 'a route is wrong';

interface Ran extends Attempt {
  readonly step: Command;
  readonly reply: Reply;
}

export class Session {
  state: State = { world: emptyWorld(), archive: emptyArchive() };
  readonly tries: Try[] = [];
  /** What the status said before an outage. Undefined without one. */
  promised: readonly Protection[] | undefined;

  private readonly meshes: MeshCheck;

  constructor(private readonly cluster: OperatedCluster) {
    this.meshes = new MeshCheck(cluster);
  }

  async run(action: Action): Promise<Finding | undefined> {
    if (action.outage !== undefined) return this.survive(action.outage);
    const [before, began] = [this.state, new Date().toISOString()];
    const members = Object.keys(before.world.members);
    // In a shortened script, a member may be missing that was there.
    const involved = [
      ...action.commands.filter(({ joins }) => joins !== true).map(({ via }) => via),
      action.disturbance?.member ?? action.clockJump?.member ?? MEMBERS[0],
    ];
    if (!involved.every((member) => members.includes(member))) return undefined;

    let ran: readonly Ran[] = [];
    const finding = (what: string, details: readonly string[] = []): Finding => ({
      title: `${action.commands.map(({ kind }) => kind).join(' & ')}${action.disturbance ? `, ${nameOf(action.disturbance)}` : ''}: ${what}`,
      details: [
        ...ran.map(({ reply }) => (reply.status === 0 ? 'Succeeded' : reply.stderr.trim())),
        ...details,
        ...this.cluster.errorsSince(began),
      ],
    });
    try {
      const perform = (): Promise<Ran[]> => this.perform(action, members);
      ran = await (action.clockJump ? duringClockJump(this.cluster, action.clockJump, members, perform) : perform());
    } catch (error) {
      return finding('the cluster does not recover', [messageOf(error)]);
    }
    if (ran.some(({ reply }) => reply.stderr === HANG)) return finding('it hangs');
    const ofFollowUp = action.disturbance === undefined ? await this.followUp(ran).catch(messageOf) : undefined;
    if (ofFollowUp !== undefined) return finding('its follow-up went wrong', [ofFollowUp]);
    const wrong = await this.awaitOutcome(ran, action);
    if (wrong instanceof Impossible) return finding('it succeeded, but must be refused', [wrong.message]);
    if (wrong.length > 0) return finding(titleOfWrongResult(ran), wrong);
    for (const { step, result } of ran) {
      const isHopeless = (): boolean => action.disturbance !== undefined || predict(before, [step], this.state.world) instanceof Impossible;
      this.tries.push({ kind: step.kind, ending: result === 'succeeded' ? result : isHopeless() ? 'hopeless' : 'refused' });
    }
    const problem = ran.map((one) => this.problemOf(one, ran, before, action)).find((one) => one !== undefined);
    if (problem !== undefined) return finding(problem);
    const ofMeshes = await this.meshes.problems(
      this.state.world,
      action.commands.map(({ kind }) => kind),
      action.disturbance !== undefined || action.clockJump !== undefined,
    );
    if (ofMeshes.length > 0) return finding(WRONG_MESH, ofMeshes);
    const ofRoutes = await routeProblems(this.cluster, this.state.world);
    return ofRoutes.length === 0 ? undefined : finding(WRONG_ROUTE, ofRoutes);
  }

  /** After a finding, continues from what the cluster shows. @returns A finding if that cannot be deleted. */
  startOver(): Promise<Finding | undefined> {
    this.meshes.forget();
    return this.adoptAll();
  }

  private async adoptAll(): Promise<Finding | undefined> {
    const world = await this.cluster.observe(MEMBERS[0], true).catch(messageOf);
    if (typeof world === 'string') return { title: 'the cluster does not answer', details: [world] };
    this.state = { world, archive: emptyArchive() };
    return isEmpty(world.strays) ? undefined : { title: 'files are left', details: Object.keys(world.strays) };
  }

  /** The model does not predict a failover, so it starts over. */
  private async survive(outage: Outage): Promise<Finding | undefined> {
    if (!MEMBERS.every((member) => member in this.state.world.members)) return undefined;
    const run = new OutageRun(this.cluster, this.state.world, outage);
    const finding = (await run.run()) ?? (await this.adoptAll()) ?? (await this.trafficAfter(outage));
    this.promised = run.promised;
    if (finding === undefined) this.tries.push(...run.due.map((): Try => ({ kind: 'heal', ending: 'succeeded' })));
    return finding;
  }

  private async trafficAfter({ kind }: Outage): Promise<Finding | undefined> {
    const details = await this.meshes.problems(this.state.world, [], true);
    if (details.length > 0) return { title: `${kind}: ${WRONG_MESH}`, details };
    const ofRoutes = await routeProblems(this.cluster, this.state.world);
    return ofRoutes.length === 0 ? undefined : { title: `${kind}: ${WRONG_ROUTE}`, details: ofRoutes };
  }

  private async perform({ commands, disturbance }: Action, members: readonly string[]): Promise<Ran[]> {
    const running = Promise.all(commands.map((command) => this.attempt(command)));
    if (disturbance === undefined) return running;
    const [ran] = await Promise.all([running, disturb(this.cluster, disturbance, running)]);
    // A member that continues still runs the requests that had reached it. Nothing shows when those without an operation have ended.
    if (nameOf(disturbance) !== 'SIGKILL' && ran.some(({ result }) => result === 'unknown')) await pause(LATE_REQUEST_MS);
    await untilIdle(this.cluster, members);
    return Promise.all(
      ran.map(async (one) => {
        if (one.result === 'succeeded' || one.step.isRepeated !== true) return one;
        const again = await this.attempt(one.step);
        return again.result === 'succeeded' ? again : { ...again, result: 'unknown' };
      }),
    );
  }

  private async attempt(step: Command): Promise<Ran> {
    const input = typeof step.input === 'function' ? await step.input(this.cluster) : step.input;
    const running = this.cluster.run(step.via, step.command, input);
    if (step.reboots !== undefined) {
      await bootAfterShutdown(this.cluster, step.reboots, running);
      await running;
      await untilIdle(this.cluster, MEMBERS);
    }
    const reply = await running;
    const isDone = reply.status === 0 || DONE_BUT_STOPPED.test(reply.stderr);
    return { step, reply, result: isDone ? 'succeeded' : UNKNOWN_OUTCOME.test(reply.stderr) ? 'unknown' : 'failed' };
  }

  /** @throws Error that says what is wrong */
  private async followUp([first, second]: readonly Ran[]): Promise<void> {
    if (first?.result !== 'succeeded' || second !== undefined) return;
    const { step, reply } = first;
    const then = new FollowUp(this.cluster, step.via);
    await step.followUp?.(then, reply.stdout);
    const unsent = step.laterRoutes?.find((route) => !then.requests.some((sent) => matches(route, sent)));
    if (unsent !== undefined) throw new Error(`The client did not send ${unsent}`);
  }

  /** Judges the reply of a command that left the right world. */
  private problemOf({ step, reply, result }: Ran, ran: readonly Ran[], before: State, { disturbance }: Action): string | undefined {
    const { route } = step;
    if (result === 'succeeded')
      return route === undefined || reply.requests.some((sent) => matches(route, sent)) ? undefined : `the client did not send ${route}`;
    if (BUG.test(reply.stderr)) return 'it failed with an internal error';
    if (disturbance !== undefined) return undefined;
    if (SYSTEM_ERROR.test(reply.stderr)) return 'it failed with an internal error';
    if (result === 'unknown') return 'its outcome is unknown without a cause';
    const others = ran.filter((other) => other.step !== step && other.result === 'succeeded').map((other) => other.step);
    if (ran.length > 1 && LOST_RACE.test(reply.stderr)) return undefined;
    if (MISSING_REFERENCE.test(reply.stderr) && others.some(({ kind }) => RENAMES.test(kind))) return undefined;
    if ([before, this.state].some(({ world }) => isListOnBridge(reply.stderr, world))) return undefined;
    return wasDue(before, step, others, this.state.world) ? 'it was refused' : undefined;
  }

  /** @returns The differences from the nearest world that the model allows, if the cluster reaches none. */
  private async awaitOutcome(ran: readonly Ran[], { commands, disturbance }: Action): Promise<string[] | Impossible> {
    const observer = commands.find(({ isAlone }) => isAlone !== true)?.via ?? MEMBERS[0];
    const deadline = Date.now() + (disturbance === undefined ? CLEAN_UP_MS : RECOVERY_MS);
    for (let retries = 0; ; retries++) {
      const isLate = Date.now() > deadline;
      const wrong = await this.adopt(ran, observer, retries > 0 || disturbance !== undefined);
      if (isLate || wrong instanceof Impossible || wrong.length === 0) return wrong;
      await pause(Math.min(20 * 3 ** retries, 2000));
    }
  }

  /** Continues from what the cluster shows, if the model allows that. */
  private async adopt(ran: readonly Ran[], observer: string, isAfresh: boolean): Promise<string[] | Impossible> {
    const seen = await this.cluster.observe(observer, isAfresh).catch(messageOf);
    if (typeof seen === 'string') return [seen];
    const predictions = ordersOf(ran).map((order) => predict(this.state, order, seen));
    const [nearest, ...others] = predictions
      .flatMap((one) => (one instanceof Impossible ? [] : { archive: one.archive, wrong: differences(one.world, seen) }))
      .sort((a, b) => a.wrong.length - b.wrong.length);
    if (nearest === undefined) return new Impossible(predictions.map(messageOf).join('; or '));
    if (nearest.wrong.length > 0) return nearest.wrong;
    const alternatives = others.filter(({ wrong }) => wrong.length === 0).map(({ archive }) => archive);
    this.cluster.markers.renew(seen);
    this.state = { world: seen, archive: certainArchive([nearest.archive, ...alternatives]) };
    return [];
  }
}

function titleOfWrongResult(ran: readonly Ran[]): string {
  if (ran.some(({ result }) => result === 'unknown')) return 'it ended neither whole nor undone';
  if (ran.length > 1) return 'no order of the commands explains the result';
  return ran[0]?.result === 'succeeded' ? 'it succeeded with a wrong result' : 'it failed, but changed something';
}
