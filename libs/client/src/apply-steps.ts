import { namingRemovedLocks } from '@incus/api/ingress/route-locks.js';
import { setTimeout as pause } from 'node:timers/promises';
import { messageOf } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { type ApplyChange, type ApplyPlan, type ApplyStep, applyTitle } from '@incus/api/server/apply.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { hasCause, hasStatus, isOutdated } from './api-error.js';
import type { CallOptions, IncusClient } from './incus-client.js';
import { RunningOperation } from './running-operation.js';
import { startsWithServer } from '@incus/api/instances/autostart.js';

const POLL_MS = 100;
/** The exit status is stored just after an instance has stopped. */
const EXIT_STATUS_MS = 5_000;
/** The server changes volatile keys at any time. */
const EDIT_ATTEMPTS = 5;

const instanceName = (url: string): string => decodeURIComponent(url.split('/')[3] ?? '');

const ifFound = <T>(request: Promise<T>): Promise<T | undefined> =>
  request.catch((error: unknown) => (hasStatus(error, 404) ? undefined : Promise.reject(error as Error)));

export interface InstanceWatch {
  /** Resolves when the instance may have changed since the last call, and after this time at the latest. */
  changed(withinMs: number): Promise<void>;
  close(): void;
}

const POLLING: InstanceWatch = { changed: () => pause(POLL_MS), close: () => undefined };

export interface StepOptions {
  /** Without it, a step that waits for an instance polls. */
  readonly watch?: (stateUrl: string) => InstanceWatch;
  readonly wait?: (operation: RunningOperation) => Promise<unknown>;
  /** Called before each step, and while one waits. @throws To end the run */
  readonly check?: () => void;
  /** Called before it starts an instance. */
  readonly onStart?: (stateUrl: string) => void;
  /** Says more about an instance that has failed. */
  readonly explain?: (stateUrl: string) => Promise<string>;
  /** See `ApplyPost.wait_timeout`. */
  readonly waitSeconds?: number;
}

/** Sends the requests of a plan. The server does that as its caller; a client does it for a server without `POST /1.0/x-apply`. */
export class ApplySteps {
  private readonly client: IncusClient;
  /** The states of the instances that {@link prepare} has stopped. */
  private readonly stopped: string[] = [];

  /** The URLs of steps have their projects. */
  constructor(
    client: IncusClient,
    private readonly options: StepOptions = {},
  ) {
    this.client = client.useProject('');
  }

  withWaitTimeout(waitSeconds: number): ApplySteps {
    return new ApplySteps(this.client, { ...this.options, waitSeconds });
  }

  /** @param batches The changes of each are made side by side. @throws Error that says how far it came */
  async follow(
    { prepare = [], changes }: Pick<ApplyPlan, 'prepare' | 'changes'>,
    onMade: (change: ApplyChange) => void,
    batches: readonly (readonly ApplyChange[])[] = changes.map((change) => [change]),
  ): Promise<void> {
    await this.prepare(prepare);
    let done = 0;
    for (const batch of batches) {
      const outcomes = await Promise.allSettled(batch.map((change) => this.carryOut(change)));
      const made = batch.filter((_, at) => outcomes[at]?.status === 'fulfilled');
      for (const change of made) onMade(change);
      done += made.length;
      const errors = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as unknown] : []));
      if (errors.length === 0) continue;
      const progress = `${done} of ${changes.length} changes were made. Fix the cause, and apply again`;
      throw new Error(`${errors.map(messageOf).join('\n')}\n${await this.resumeStopped()}${progress}`, { cause: errors[0] });
    }
  }

  /** @throws Error, after the instances that it has stopped were started again */
  async prepare(steps: readonly ApplyStep[]): Promise<void> {
    for (const step of steps) {
      try {
        if (step.type === 'stop' && !(await this.isStopped(step.url))) this.stopped.push(step.url);
        await this.take(step);
      } catch (error) {
        const next = `${await this.resumeStopped()}Fix the cause, and apply again`;
        throw new Error(`Failed to prepare the changes at ${step.url}: ${messageOf(error)}\n${next}`, { cause: error });
      }
    }
  }

  /** After a failure, starts the instances that were stopped for a deletion that has not happened. @returns A line for each */
  private async resumeStopped(): Promise<string> {
    let lines = '';
    for (const url of this.stopped.splice(0)) {
      const subject = `Instance ${instanceName(url)} was not deleted`;
      try {
        if ((await ifFound(this.stateOf(url))) === undefined) continue;
        await this.perform({ type: 'start', url });
        lines += `${subject}, and runs again\n`;
      } catch (error) {
        lines += `${subject}, but does not start again: ${messageOf(error)}\n`;
      }
    }
    return lines;
  }

  /** @throws Error, after the change was undone where the plan says how */
  async carryOut(change: ApplyChange): Promise<void> {
    const { action, steps, undo } = change;
    for (const [index, step] of steps.entries()) {
      try {
        await this.take(step);
      } catch (error) {
        const undone = index === 0 || undo.length === 0 ? '' : `. ${await this.undo(undo)}`;
        throw new Error(`Failed to ${action} ${applyTitle(change)}: ${messageOf(error)}${undone}`, { cause: error });
      }
    }
  }

  private async undo(steps: readonly ApplyStep[]): Promise<string> {
    try {
      for (const step of steps) await this.perform(step);
      return 'Its former configuration is back';
    } catch (error) {
      return `Bringing back its former configuration failed too: ${messageOf(error)}`;
    }
  }

  async take(step: ApplyStep): Promise<void> {
    this.options.check?.();
    await this.perform(step);
  }

  private async perform(step: ApplyStep): Promise<void> {
    switch (step.type) {
      case 'send':
        // An ephemeral instance is gone once it has stopped.
        await (step.method === 'DELETE' ? ifFound(this.send('DELETE', step.url)) : this.send('POST', step.url, { body: step.body }));
        return;
      case 'edit':
        return this.edit(step.url, step.config, step.fields);
      case 'start':
        return this.start(step.url);
      case 'stop':
        return this.stop(step.url, step.seconds);
      case 'wait':
        return this.watching(step.url, (watch) => this.untilHealthy(watch, step.url, step.seconds, step.may_end === true));
      case 'complete':
        return this.watching(step.url, (watch) => this.untilCompleted(watch, step.url));
      default:
        throw new Error('The plan has a step that this client does not know. Upgrade the client');
    }
  }

  /** Also waits for its operation. */
  async send(method: string, url: string, options: CallOptions = {}): Promise<void> {
    const { envelope } = await this.client.raw<Operation>(method, url, options);
    if (envelope.type !== 'async') return;
    const project = new URLSearchParams(url.split('?')[1]).get('project') ?? '';
    const operation = new RunningOperation(this.client.useProject(project), envelope.metadata);
    await (this.options.wait?.(operation) ?? operation.wait());
  }

  private async edit(url: string, changes: ConfigMap, fields: Readonly<Record<string, unknown>>): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { value, etag } = await this.client.get<{ readonly config?: ConfigMap | null }>(url);
      const edited = Object.fromEntries(Object.entries({ ...value.config, ...changes }).filter(([, one]) => one !== ''));
      const config = namingRemovedLocks(edited, value.config ?? {});
      try {
        return await this.send('PUT', url, { body: { ...value, ...fields, config }, etag });
      } catch (error) {
        if (!isOutdated(error) || attempt === EDIT_ATTEMPTS) throw error;
      }
    }
  }

  /** The restart policy may start the instance first. */
  private async start(url: string): Promise<void> {
    if ((await this.stateOf(url)).status !== 'Stopped') return;
    this.options.onStart?.(url);
    await this.send('PUT', url, { body: { action: 'start' } }).catch((error: unknown) => {
      if (!hasCause(error, 'instance-running', 'already running')) throw error;
    });
  }

  /** An instance that is meant to run gets the request although it is stopped: its restart policy or the boot is about to start it. */
  private async stop(url: string, seconds: number): Promise<void> {
    const instance = await ifFound(this.instanceOf(url));
    if (instance === undefined) return;
    const mayStart = instance.config['volatile.last_state.power'] === 'RUNNING' || startsWithServer(instance.expanded_config ?? {});
    if (instance.status === 'Stopped' && !mayStart) return;
    await this.send('PUT', url, { body: { action: 'stop', timeout: seconds } })
      .catch((error: unknown) => {
        if (!hasCause(error, 'shutdown-timeout', 'deadline exceeded')) throw error;
        return this.send('PUT', url, { body: { action: 'stop', force: true } });
      })
      .catch(async (error: unknown) => {
        if (!(await this.isStopped(url))) throw error;
      });
  }

  /** A health check ends its start by itself, after its start period and its retries, unless the instance pauses or starts again. */
  private async untilHealthy(watch: InstanceWatch, url: string, seconds: number, mayEnd: boolean): Promise<void> {
    const { waitSeconds = 0 } = this.options;
    const first = await this.stateOf(url);
    const beganMs = performance.now();
    for (let state = first; ; state = await this.stateOf(url)) {
      const { status, pid, x_health: health } = state;
      if (mayEnd && (status === 'Stopped' || status === 'Stopping' || pid <= 0)) return this.untilCompleted(watch, url);
      if (status !== 'Running' && status !== 'Ready') return this.fail(url, `is not running: its status is ${status}`);
      if (pid !== first.pid) return this.fail(url, 'has ended, and was started again');
      // A check such as `true` passes before a command that fails at once has ended.
      const isWell = health === undefined || health.status === 'healthy';
      const leftMs = beganMs + (isWell ? seconds : waitSeconds || Infinity) * 1000 - performance.now();
      const advice = `"incus info ${instanceName(url)}" says why`;
      if (health?.status === 'unhealthy' && waitSeconds === 0) return this.fail(url, `is unhealthy. ${advice}`);
      if (leftMs <= 0) return isWell ? undefined : this.fail(url, `is not healthy after ${waitSeconds} s. ${advice}`);
      await this.pause(watch, Math.max(1, leftMs));
    }
  }

  private async untilCompleted(watch: InstanceWatch, url: string): Promise<void> {
    const { waitSeconds = 0 } = this.options;
    const untilMs = performance.now() + (waitSeconds || Infinity) * 1000;
    for (let ranMs = performance.now(); ; await this.pause(watch, EXIT_STATUS_MS)) {
      const { status, config } = await this.instanceOf(url);
      const exit = config[EXIT_STATUS_KEY];
      if (status !== 'Stopped' && performance.now() > untilMs) return this.fail(url, `has not ended after ${waitSeconds} s`);
      if (status !== 'Stopped') ranMs = performance.now();
      else if (exit === '0') return;
      else if (exit !== undefined) return this.fail(url, `has ended with status ${exit}`);
      else if (performance.now() - ranMs > EXIT_STATUS_MS) return this.fail(url, 'was stopped before its command had ended');
    }
  }

  private watching(url: string, wait: (watch: InstanceWatch) => Promise<void>): Promise<void> {
    const watch = this.options.watch?.(url) ?? POLLING;
    return wait(watch).finally(() => watch.close());
  }

  private async pause(watch: InstanceWatch, withinMs: number): Promise<void> {
    await watch.changed(withinMs);
    this.options.check?.();
  }

  private async fail(url: string, what: string): Promise<never> {
    throw new Error(`Instance ${instanceName(url)} ${what}${(await this.options.explain?.(url)) ?? ''}`);
  }

  private async isStopped(url: string): Promise<boolean> {
    return ((await ifFound(this.stateOf(url)))?.status ?? 'Stopped') === 'Stopped';
  }

  private async instanceOf(stateUrl: string): Promise<Instance> {
    return (await this.client.get<Instance>(stateUrl.replace(/\/state(?=\?|$)/, ''))).value;
  }

  private async stateOf(url: string): Promise<InstanceState> {
    return (await this.client.get<InstanceState>(url)).value;
  }
}
