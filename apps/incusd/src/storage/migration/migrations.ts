import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { SecretSockets } from '../../core/operations/secret-sockets.js';
import { type DialledOperation, LINK_NAMES, type LinkName, MigrationLink, STATE_LINK } from './migration-link.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { allowedPeer } from './outgoing-connections.js';
import { ServerCertificate } from '../../core/member/certificate.js';

/** The source closes its connections when it has heard of the success. If it does not, the target ends after this time. */
const FAREWELL_MS = 10_000;

export interface MigrationSpec extends OperationShown {
  readonly description: string;
  /** The operation of the other side. Undefined: the other side dials this one. */
  readonly dialled: DialledOperation | undefined;
  /** A live migration, which has a third connection. */
  readonly isLive?: boolean;
}

export type Transfer = (peer: MigrationLink, operation: Operation, signal: AbortSignal) => Promise<void>;

export interface ArrivalSpec extends MigrationSpec {
  /** Begins the error of a failed migration. */
  readonly failure: string;
  readonly receive: Transfer;
  /** Called at the end of the transfer, after success and failure. */
  readonly over?: () => void;
  /** Follows a successful transfer, when the source is gone. */
  readonly after?: (signal: AbortSignal) => Promise<void>;
}

export interface DepartureSpec extends MigrationSpec {
  readonly send: Transfer;
}

type Run = (connect: () => Promise<MigrationLink>, operation: Operation, signal: AbortSignal) => Promise<void>;

/** The operations of migrations between servers, ours or stock ones, for instances and custom volumes. */
@Injectable()
export class Migrations {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ServerCertificate private readonly certificate: ServerCertificate,
  ) {}

  /** The target's side. @throws Fault `forbidden` when the project may not connect to the source */
  receive(caller: Caller, { failure, receive, over, after, ...spec }: ArrivalSpec): Operation {
    let allowed: MigrationSpec;
    try {
      allowed = this.withAllowedPeer(caller, 'pull', spec);
    } catch (error) {
      over?.();
      throw error;
    }
    return this.begin(caller, allowed, async (connect, operation, signal) => {
      try {
        await connected(connect, signal, async (peer) => {
          try {
            await receive(peer, operation, signal);
          } catch (error) {
            peer.sendOutcome(faultFrom('Failed migration on target', error));
            throw error;
          }
          peer.sendOutcome(undefined);
          await peer.closed(FAREWELL_MS);
        });
      } catch (cause) {
        throw faultFrom(failure, cause);
      } finally {
        over?.();
      }
      await after?.(signal);
    });
  }

  /** The source's side. @throws Fault `forbidden` when the project may not connect to the target */
  send(caller: Caller, { send, ...spec }: DepartureSpec): Operation {
    return this.begin(caller, this.withAllowedPeer(caller, 'push', spec), (connect, operation, signal) =>
      connected(connect, signal, async (peer) => {
        try {
          await send(peer, operation, signal);
        } catch (cause) {
          const failure = faultFrom('Failed migration on source', cause);
          peer.sendOutcome(failure);
          throw failure;
        }
      }),
    );
  }

  private withAllowedPeer({ project }: Caller, mode: 'pull' | 'push', spec: MigrationSpec): MigrationSpec {
    const { dialled } = spec;
    if (dialled === undefined) return spec;
    return { ...spec, dialled: this.store.readNow((view) => allowedPeer(view, project, mode, dialled, this.certificate.fingerprint)) };
  }

  private begin(caller: Caller, { dialled, isLive = false, ...shown }: MigrationSpec, run: Run): Operation {
    const spec = { ...shown, cancellable: true };
    if (dialled !== undefined)
      return this.operations.begin(caller, {
        ...spec,
        isAwaited: true,
        run: (operation, signal) => run(() => MigrationLink.dial(dialled), operation, signal),
      });
    const sockets = new SecretSockets<LinkName>(isLive ? [...LINK_NAMES, STATE_LINK] : LINK_NAMES);
    return this.operations.begin(caller, {
      ...spec,
      class: 'websocket',
      metadata: sockets.secrets,
      connect: (secret, accept) => sockets.connect(secret, accept),
      run: async (operation, signal) => {
        try {
          await run(() => MigrationLink.accept(sockets, signal), operation, signal);
        } finally {
          sockets.closeAll();
        }
      },
    });
  }
}

async function connected(
  connect: () => Promise<MigrationLink>,
  signal: AbortSignal,
  work: (peer: MigrationLink) => Promise<void>,
): Promise<void> {
  const peer = await connect();
  const abort = (): void => peer.abort(new Fault('internal', 'Cancelled'));
  signal.addEventListener('abort', abort, { once: true });
  try {
    await work(peer);
  } finally {
    signal.removeEventListener('abort', abort);
    peer.close();
  }
}
