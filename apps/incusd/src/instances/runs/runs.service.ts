import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { RunRequest } from '@incus/api/instances/instance-run.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { Caller } from '../../core/access/caller.js';
import { keepAlive } from '../../core/events/events.upgrade.js';
import { warningsOf } from '../../core/operations/operation-warnings.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { SecretSockets } from '../../core/operations/secret-sockets.js';
import { resourcesOf } from '../core/instance-resources.js';
import { ReadyInstances } from './ready-instances.js';
import { RunCaches } from './run-caches.js';
import { type HeldInstance, RunInstances } from './run-instances.js';
import { RunReports, type RunWatch } from './run-reports.js';

/** `POST /1.0/instances` with `x_run`: an instance that lives as long as one websocket of its client (decision 113). */
@Injectable()
export class RunsService {
  constructor(
    @Inject(RunInstances) private readonly instances: RunInstances,
    @Inject(ReadyInstances) private readonly ready: ReadyInstances,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(RunCaches) private readonly caches: RunCaches,
    @Inject(RunReports) private readonly reports: RunReports,
  ) {}

  /** Call it before a member is chosen. @throws Fault `invalid` */
  check(post: InstancesPost): void {
    if (post.source.type !== 'image')
      throw invalid('A run needs an image', because('invalid-value', 'source', { label: 'Name an image as the source' }));
  }

  /** On the member that was chosen for the run. */
  async begin(caller: Caller, asked: InstancesPost, request: RunRequest): Promise<Operation> {
    const post = await this.caches.attach(caller, asked);
    const held = (await this.ready.claim(caller, post)) ?? (await this.instances.launch(caller, post, request, 'run'));
    return this.lend(caller, held);
  }

  private lend(caller: Caller, held: HeldInstance): Operation {
    const sockets = new SecretSockets(['control']);
    const run = async (operation: Operation, signal: AbortSignal): Promise<void> => {
      const watch = this.reports.watch(held);
      try {
        await untilClientLeaves(held, watch, sockets, signal);
      } finally {
        sockets.closeAll();
        operation.updateMetadata({ report: await watch.end() });
        const warn = warningsOf(operation);
        if (held.hasExpired()) warn(`Instance "${held.name}" expired during the run. Give the run a longer lifetime`);
        if (!(await held.release())) warn(`Instance "${held.name}" still exists. Unless it is protected, the server deletes it later`);
      }
    };
    try {
      return this.operations.begin(caller, {
        class: 'websocket',
        description: 'Running instance',
        project: caller.project,
        resources: resourcesOf({ project: caller.project, name: held.name }),
        metadata: { fds: sockets.secrets },
        connect: (secret, accept) => sockets.connect(secret, accept),
        onlyForItsCaller: true,
        cancellable: true,
        outlastsDrain: true,
        run,
      });
    } catch (error) {
      void held.release();
      throw error;
    }
  }
}

async function untilClientLeaves(
  held: HeldInstance,
  watch: RunWatch,
  sockets: SecretSockets<'control'>,
  cancelled: AbortSignal,
): Promise<void> {
  await sockets.wait(['control'], cancelled);
  const socket = sockets.get('control');
  if (socket === undefined || socket.readyState !== socket.OPEN) return;
  const over = new AbortController();
  const ended = new Promise((resolve) => over.signal.addEventListener('abort', resolve));
  const end = (): void => over.abort(invalid('The run ended before its instance was ready'));
  cancelled.addEventListener('abort', end);
  socket.once('close', end).resume();
  const stopPings = keepAlive(socket);
  try {
    socket.send(JSON.stringify(await watch.begin(await held.untilReady(over.signal))));
    await ended;
  } finally {
    stopPings();
    cancelled.removeEventListener('abort', end);
  }
}
