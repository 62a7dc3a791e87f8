import { setTimeout as pause } from 'node:timers/promises';
import { messageOf } from '@incus/base/fault.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import type { ApplyChange, ApplyStep } from '@incus/api/server/apply.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { hasStatus } from '@incus/client/api-error.js';
import type { CallOptions, IncusClient } from '@incus/client/incus-client.js';
import { RunningOperation } from '@incus/client/running-operation.js';
import { ifFound } from '../../cli/if-found.js';
import { waitFor } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';

const POLL_MS = 250;
/** The server changes volatile keys at any time. */
const EDIT_ATTEMPTS = 5;

const instanceName = (url: string): string => decodeURIComponent(url.split('/')[3] ?? '');

/** Sends the requests of a plan. */
export class Steps {
  private readonly client: IncusClient;
  /** The states of the instances that {@link prepare} has stopped. */
  private readonly stopped: string[] = [];

  /** The URLs of steps have their projects. */
  constructor(client: IncusClient) {
    this.client = client.useProject('');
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
  async resumeStopped(): Promise<string> {
    let lines = '';
    for (const url of this.stopped.splice(0)) {
      const subject = `Instance ${instanceName(url)} was not deleted`;
      try {
        if ((await ifFound(this.stateOf(url))) === undefined) continue;
        await this.take({ type: 'start', url });
        lines += `${subject}, and runs again\n`;
      } catch (error) {
        lines += `${subject}, but does not start again: ${messageOf(error)}\n`;
      }
    }
    return lines;
  }

  /** @throws Error, after the change was undone where the plan says how */
  async carryOut({ steps, undo }: ApplyChange): Promise<void> {
    for (const [index, step] of steps.entries()) {
      try {
        await this.take(step);
      } catch (error) {
        throw index === 0 || undo.length === 0 ? error : new Error(`${messageOf(error)}. ${await this.undo(undo)}`, { cause: error });
      }
    }
  }

  private async undo(steps: readonly ApplyStep[]): Promise<string> {
    try {
      for (const step of steps) await this.take(step);
      return 'Its former configuration is back';
    } catch (error) {
      return `Bringing back its former configuration failed too: ${messageOf(error)}`;
    }
  }

  private async take(step: ApplyStep): Promise<void> {
    switch (step.type) {
      case 'send':
        // An ephemeral instance is gone once it has stopped.
        await (step.method === 'DELETE' ? ifFound(this.send('DELETE', step.url)) : this.send('POST', step.url, { body: step.body }));
        return;
      case 'edit':
        return this.edit(step.url, step.config, step.fields);
      case 'start':
        if ((await this.stateOf(step.url)).status === 'Stopped') await this.send('PUT', step.url, { body: { action: 'start' } });
        return;
      case 'stop':
        return this.stop(step.url, step.seconds);
      case 'wait':
        return this.untilHealthy(step.url, step.seconds);
      default:
        throw new Error('The plan has a step that this client does not know. Upgrade the client');
    }
  }

  private async send(method: string, url: string, options: CallOptions = {}): Promise<void> {
    const { envelope } = await this.client.raw<Operation>(method, url, options);
    if (envelope.type !== 'async') return;
    const project = new URLSearchParams(url.split('?')[1]).get('project') ?? '';
    await waitFor(new RunningOperation(this.client.useProject(project), envelope.metadata, undefined), new Progress(true));
  }

  private async edit(url: string, changes: ConfigMap, fields: Readonly<Record<string, unknown>>): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { value, etag } = await this.client.get<{ readonly config?: ConfigMap | null }>(url);
      const config = Object.fromEntries(Object.entries({ ...value.config, ...changes }).filter(([, one]) => one !== ''));
      try {
        return await this.send('PUT', url, { body: { ...value, ...fields, config }, etag });
      } catch (error) {
        if (!hasStatus(error, 412) || attempt === EDIT_ATTEMPTS) throw error;
      }
    }
  }

  private async stop(url: string, seconds: number): Promise<void> {
    if (await this.isStopped(url)) return;
    await this.send('PUT', url, { body: { action: 'stop', timeout: seconds } }).catch(async (error: unknown) => {
      if (!messageOf(error).includes('deadline exceeded') && !(await this.isStopped(url))) throw error;
      if (!(await this.isStopped(url))) await this.send('PUT', url, { body: { action: 'stop', force: true } });
    });
  }

  /** A health check ends its start by itself, after its start period and its retries, unless the instance pauses or starts again. */
  private async untilHealthy(url: string, seconds: number): Promise<void> {
    const name = instanceName(url);
    const [first, untilMs] = [await this.stateOf(url), performance.now() + seconds * 1000];
    for (let state = first; ; state = await this.stateOf(url)) {
      const { status, pid, x_health: health } = state;
      if (status !== 'Running' && status !== 'Ready') throw new Error(`Instance ${name} is not running: its status is ${status}`);
      if (pid !== first.pid) throw new Error(`Instance ${name} has ended, and was started again`);
      if (health?.status === 'unhealthy') throw new Error(`Instance ${name} is unhealthy. "incus info ${name}" says why`);
      if (health === undefined ? performance.now() >= untilMs : health.status === 'healthy') return;
      await pause(POLL_MS);
    }
  }

  private async isStopped(url: string): Promise<boolean> {
    return ((await ifFound(this.stateOf(url)))?.status ?? 'Stopped') === 'Stopped';
  }

  private async stateOf(url: string): Promise<InstanceState> {
    return (await this.client.get<InstanceState>(url)).value;
  }
}
