import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';

interface Connection {
  /** What it is being used for; both undefined between requests. */
  request: IncomingMessage | undefined;
  response: ServerResponse | undefined;
}

/**
 * Connections by the client certificate or the login with which they are used, so that they can be ended when that loses its rights:
 * also those that were upgraded long ago.
 */
export class TlsConnections {
  private readonly connections = new Map<string, Map<Socket, Connection>>();

  /** @param response Undefined for a connection that is being upgraded. */
  use(fingerprint: string, request: IncomingMessage, response: ServerResponse | undefined): void {
    const connection = this.connectionOf(fingerprint, request.socket);
    connection.request = request;
    connection.response = response;
    response?.setMaxListeners(response.getMaxListeners() + 1);
    response?.once('close', () => {
      if (connection.response !== response) return;
      connection.request = undefined;
      connection.response = undefined;
    });
  }

  has(fingerprint: string): boolean {
    return this.connections.has(fingerprint);
  }

  holders(): string[] {
    return [...this.connections.keys()];
  }

  /** Ends every connection of a certificate. A client that gives up its own rights still gets the answer to that. */
  drop(fingerprint: string): void {
    for (const [socket, connection] of this.connections.get(fingerprint) ?? []) end(socket, connection);
  }

  /** As {@link drop}, but leaves the connections that are between two requests: a browser uses them for its next login. */
  dropBusy(login: string): void {
    for (const [socket, connection] of this.connections.get(login) ?? []) if (connection.request !== undefined) end(socket, connection);
  }

  private connectionOf(fingerprint: string, socket: Socket): Connection {
    let bySocket = this.connections.get(fingerprint);
    if (bySocket === undefined) {
      bySocket = new Map();
      this.connections.set(fingerprint, bySocket);
    }
    const known = bySocket.get(socket);
    if (known !== undefined) return known;
    const connection: Connection = { request: undefined, response: undefined };
    const sockets = bySocket;
    sockets.set(socket, connection);
    // One connection depends on several things, such as a login and its groups. Node warns of more than ten listeners.
    socket.setMaxListeners(socket.getMaxListeners() + 1);
    socket.once('close', () => {
      sockets.delete(socket);
      if (sockets.size === 0 && this.connections.get(fingerprint) === sockets) this.connections.delete(fingerprint);
    });
    return connection;
  }
}

function end(socket: Socket, { request, response }: Connection): void {
  if (request?.complete !== true || response === undefined || !isTrustChange(request)) return void socket.destroy();
  if (!response.headersSent) response.setHeader('connection', 'close');
  response.once('close', () => socket.destroySoon());
}

/** Requests that take the caller's own rights away: a client's certificate or roles, a member's place in the cluster. */
const TRUST_CHANGES = ['/1.0/certificates', '/1.0/x-auth/', '/1.0/cluster/members', '/internal/cluster/leave'];

/** The server's configuration says how people log in. */
const isTrustChange = ({ method, url = '' }: IncomingMessage): boolean =>
  method !== 'GET' && (/^\/1\.0\/?(\?|$)/.test(url) || TRUST_CHANGES.some((path) => url.startsWith(path)));
