import { Injectable } from '@nestjs/common';
import { Fault, isEveryday, notFound } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import type { Caller } from '../access/caller.js';
import { demandInProject, isUnlimited } from '../access/authorizer.js';
import { withoutSecretMetadata } from '../access/operation-rights.js';
import { clock } from '../clock.js';
import { type EventHub, EventHubOf, lifecycleEvent } from '../events/event-hub.js';
import { Log } from '../log.js';
import { type MemberName, MemberNameOf } from '../member/member-name.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { operationId } from '../member/operation-id.js';
import { controls, isShown } from './operation-access.js';
import { Operation, type OperationSpec } from './operation.js';
import { WorkScheduler } from './work-scheduler.js';
import { warningsOf } from './operation-warnings.js';

/** A client that asks for the outcome a little late still finds it. */
const KEPT_AFTER_END_MS = 5_000;

/** Of one project, for callers with limited rights. */
const WAITING_MAX = 1_000;

/** The operations of this member: creates, finds, lists and forgets them. */
@Injectable()
export class OperationsService {
  readonly scheduler = new WorkScheduler();
  private readonly drained = new AbortController();
  private readonly operations = new Map<string, Operation>();
  private lone: Operation | undefined;
  /** Called before the work of an operation starts, and when it has ended but no client knows yet. Must not throw. */
  onBeginOrEnd: (operation: Operation) => void = () => undefined;
  /** Called when a client has begun an operation that is no token. */
  onRequestedWork: () => void = () => undefined;

  constructor(
    @EventHubOf private readonly events: EventHub,
    @MemberNameOf private readonly memberName: MemberName,
    @Log private readonly log: Log,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {
    events.operations = () =>
      [...this.operations.values()]
        .filter((operation) => !operation.isToldElsewhere)
        .map((operation) => ({
          event: events.eventNow('operation', operation.project, operation.renderForEvent()),
          owner: operation.owner,
        }));
  }

  /** Creates and starts an operation. @throws Fault `unavailable` while another one must be alone */
  begin(caller: Caller | undefined, spec: OperationSpec): Operation {
    if (caller !== undefined && spec.class !== 'token' && this.lone?.isFinal === false)
      throw new Fault('unavailable', `This server is running "${this.lone.render().description}". Try again when it has finished`);
    const operation = new Operation(
      spec.id ?? operationId(this.thisMember.id),
      this.paced(caller, spec),
      caller,
      this.memberName(),
      clock.nowMs,
      (changed) => this.onChange(changed),
    );
    caller?.warnLaterBy?.(warningsOf(operation));
    this.operations.set(operation.id, operation);
    this.onBeginOrEnd(operation);
    if (caller !== undefined && operation.isWork) this.onRequestedWork();
    this.onChange(operation);
    if (spec.announced !== undefined) this.events.lifecycle(spec.announced);
    operation.start();
    return operation;
  }

  /** Also those that have just ended. */
  all(): Operation[] {
    return [...this.operations.values()];
  }

  has(id: string): boolean {
    return this.operations.has(id);
  }

  /** For whoever knows a secret of the operation. Others go through {@link find}. */
  get(id: string): Operation {
    const operation = this.operations.get(id);
    if (operation === undefined) throw notFound('Operation not found', coded('missing operation'));
    return operation;
  }

  /** For strangers, who get nothing without a secret. @throws Fault `forbidden`, `not-found` */
  withSecret(id: string, secret: string): Operation {
    if (secret === '') throw new Fault('forbidden', 'not authorized');
    const operation = this.get(id);
    if (operation.render().metadata?.['secret'] !== secret) throw new Fault('forbidden', 'not authorized');
    return operation;
  }

  /** @throws Fault `not-found`, also for operations that are none of the caller's business. */
  find(caller: Caller, id: string): Operation {
    const operation = this.get(id);
    if (!isShown(caller, operation)) throw notFound('Operation not found', coded('missing operation'));
    return operation;
  }

  /** The record of an operation that the caller may see. */
  render(caller: Caller, operation: Operation): OperationRecord {
    return controls(caller, operation) ? operation.render() : withoutSecretMetadata(operation.render());
  }

  /** Those of the caller's project and of the server itself. */
  list(caller: Caller): Operation[] {
    return [...this.operations.values()].filter(
      (operation) => (caller.allProjects || operation.project === '' || operation.project === caller.project) && isShown(caller, operation),
    );
  }

  async cancel(caller: Caller, id: string): Promise<void> {
    const operation = this.find(caller, id);
    if (!controls(caller, operation) && !operation.isSession) demandInProject(caller, 'can_create_instances', operation.project);
    const wasFinal = operation.isFinal;
    await operation.prepareCancel();
    // A token may be gone by what came before.
    if (wasFinal || !operation.isFinal) operation.cancel();
    this.events.lifecycle(lifecycleEvent(caller, { action: 'operation-cancelled', path: ['operations', id], name: id }));
  }

  /** Clients can begin no other work before an operation has ended. */
  refuseBeside(operation: Operation): void {
    this.lone = operation;
  }

  /** Descriptions of the work that is under way, except for one operation. */
  underwayBeside(operation: Operation): string[] {
    const others = [...this.operations.values()].filter((one) => one.id !== operation.id && one.isWork && !one.isFinal);
    return others.map((one) => one.render().description);
  }

  get runningCount(): number {
    return [...this.operations.values()].filter((operation) => !operation.isFinal).length;
  }

  /** Cancels what may be cancelled. Resolves when nothing runs any more, or when the time is up. */
  async drain(timeoutMs: number): Promise<void> {
    const running = [...this.operations.values()].filter((operation) => operation.isWork && !operation.isFinal);
    for (const operation of running) if (operation.mayCancel && !operation.outlastsDrain) operation.cancel();
    this.scheduler.endWaits();
    await within(timeoutMs, Promise.all(running.map((operation) => operation.done)));
    this.drained.abort(new Fault('unavailable', 'Shutting down'));
  }

  /** For work that ignores a cancel: a new signal that aborts when {@link drain} has stopped waiting. */
  untilDrained(): AbortSignal {
    return AbortSignal.any([this.drained.signal]);
  }

  /** The wait for a slot cannot fail, because `run` may have to clean up after its request. @throws Fault `too-many` */
  private paced(caller: Caller | undefined, spec: OperationSpec): OperationSpec {
    const { run, project: owner } = spec;
    const isPaced = (spec.class ?? 'task') === 'task' && spec.isAwaited !== true;
    if (caller === undefined || run === undefined || !isPaced || isUnlimited(caller)) return spec;
    if (this.scheduler.waiting('operation', { owner }) >= WAITING_MAX)
      throw new Fault('too-many', `${WAITING_MAX} operations of this project are waiting already. Try again later`);
    return { ...spec, run: (operation, signal) => this.scheduler.run('operation', { owner }, () => run(operation, signal)) };
  }

  /** Clients are not told everything about what nobody expected; somebody has to be. */
  private report(operation: Operation): void {
    const { failure, id } = operation;
    if (!operation.isFinal || failure === undefined || isEveryday(failure) || (failure instanceof Fault && failure.kind !== 'internal'))
      return;
    this.log.error({ err: failure, operation: id, description: operation.render().description }, 'operation failed');
  }

  private onChange(operation: Operation): void {
    if (operation.isFinal) this.onBeginOrEnd(operation);
    if (!operation.isToldElsewhere)
      this.events.publish('operation', operation.project, operation.renderForEvent(), {
        isConfidential: operation.isConfidential,
        owner: operation.owner,
      });
    this.report(operation);
    if (operation.isFinal) clock.after(KEPT_AFTER_END_MS, () => this.operations.delete(operation.id));
  }
}
