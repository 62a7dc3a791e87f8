/** Places where the server of ssh2 breaks common clients. They use its private members, so the tests guard each upgrade of it. */
import type { Connection, Session } from 'ssh2';

interface ConnectionInternals {
  readonly authenticated: boolean;
  readonly _protocol: {
    readonly _handlers: { SERVICE_REQUEST: (protocol: unknown, service: string) => void };
    serviceAccept(service: string): void;
    channelClose(id: number): void;
  };
  readonly _chanMgr: { remove(id: number): void };
}

interface SessionInternals {
  readonly _channel: unknown;
  readonly _chanInfo: Readonly<Record<'incoming' | 'outgoing', { readonly id: number }>>;
}

/** Paramiko requests the authentication service before each attempt. ssh2 would disconnect it after a rejected key. */
export function acceptRepeatedServiceRequests(client: Connection): void {
  const internals = client as Connection & ConnectionInternals;
  const handlers = internals._protocol._handlers;
  const original = handlers.SERVICE_REQUEST;
  let isAccepted = false;
  handlers.SERVICE_REQUEST = (protocol, service) => {
    if (isAccepted && !internals.authenticated && service === 'ssh-userauth') return internals._protocol.serviceAccept(service);
    original(protocol, service);
    isAccepted = true;
  };
}

/** RFC 4254, section 5.3 requires a reply when a client closes a channel. ssh2 sends none for a session that started nothing. */
export function answerCloseOfUnusedSession(client: Connection, session: Session): void {
  const { _protocol: protocol, _chanMgr: channels } = client as Connection & ConnectionInternals;
  const internals = session as Session & SessionInternals;
  session.once('close', () => {
    if (internals._channel !== undefined) return;
    protocol.channelClose(internals._chanInfo.outgoing.id);
    channels.remove(internals._chanInfo.incoming.id);
  });
}

/** ssh2 recognizes a session by the name of its class, which the bundler shortens. */
export function restoreClassName(session: Session): void {
  Object.defineProperty(session.constructor, 'name', { value: 'Session' });
}
