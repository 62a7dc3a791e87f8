import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { messageOf } from '@incus/base/fault.js';
import { GATEWAY_PORTS, routerOf } from '../../config/egress-spec.js';
import { type GatewayState, RESOLVER_FILES, RESOLVER_VERSION, type ResolverReply, type ResolverRequest } from '../gateway-state.js';
import { complain } from './complain.js';
import { type Framing, serveConnection } from './connection.js';
import { answerQuery } from './dns-answers.js';
import { Guest } from './guest.js';

const SWEEP_MS = 2_000;
/** Room for the burst of one guest beside the others. The kernel may give less. */
const QUEUE_BYTES = 4 << 20;

async function bindUdp(address: string, port: number): Promise<UdpSocket> {
  const socket = createSocket({ type: 'udp4', recvBufferSize: QUEUE_BYTES, sendBufferSize: QUEUE_BYTES });
  try {
    await once(socket.bind(port, address), 'listening');
  } catch (error) {
    socket.close();
    throw error;
  }
  return socket.on('error', (error) => complain('could not send or receive a datagram', error));
}

/** The guests of this host, and the ports at which they ask for names. */
export class Resolver {
  /** By address. */
  private guests = new Map<string, Guest>();
  /** One for each network, so that a reply comes from the address that was asked. */
  private readonly listeners = new Map<string, UdpSocket>();

  async start(): Promise<void> {
    this.loadState();
    (await bindUdp('127.0.0.1', GATEWAY_PORTS.log)).on('message', (line) => this.readLog(line.toString('latin1')));
    setInterval(() => {
      for (const guest of this.guests.values()) guest.dropAbandoned();
    }, SWEEP_MS);
  }

  /** A request of the daemon. */
  async answer(line: string): Promise<ResolverReply> {
    const request = JSON.parse(line) as ResolverRequest;
    if (request.do === 'names') return { version: RESOLVER_VERSION, names: this.byId(request.guest)?.book.namesByAddress() ?? {} };
    this.loadState();
    return { version: RESOLVER_VERSION, problem: await this.listen() };
  }

  accept(client: Socket, framing: Framing): void {
    serveConnection(client, framing, (address) => this.guests.get(address)).catch((error: unknown) => {
      client.destroy();
      complain('could not serve a connection', error);
    });
  }

  private loadState(): void {
    const state = JSON.parse(readFileSync(RESOLVER_FILES.state, 'utf8')) as GatewayState;
    const former = new Map([...this.guests.values()].map((guest) => [guest.spec.id, guest]));
    this.guests = new Map();
    for (const spec of state.guests) {
      const guest = former.get(spec.id) ?? new Guest(state, spec);
      former.delete(spec.id);
      guest.update(state, spec);
      this.guests.set(spec.address, guest);
    }
    for (const guest of former.values()) guest.leave();
  }

  /** @returns Why a network has no DNS. The others are served. */
  private async listen(): Promise<string | undefined> {
    const wanted = new Set([...this.guests.values()].map(({ spec }) => routerOf(spec)));
    for (const [address, listener] of this.listeners) {
      if (wanted.has(address)) continue;
      listener.close();
      this.listeners.delete(address);
    }
    let problem: string | undefined;
    for (const address of wanted) {
      if (this.listeners.has(address)) continue;
      try {
        this.serveLookups(address, await bindUdp(address, GATEWAY_PORTS.dns));
      } catch (error) {
        problem = `The DNS server of the gateway cannot listen: ${messageOf(error)}`;
      }
    }
    return problem;
  }

  private serveLookups(address: string, listener: UdpSocket): void {
    this.listeners.set(address, listener);
    listener.on('message', (query, sender) => {
      const guest = this.guests.get(sender.address);
      if (guest === undefined) return;
      answerQuery(guest, query, 'udp')
        .then((reply) => reply && this.listeners.get(address)?.send(reply, sender.port, sender.address))
        .catch((error: unknown) => complain('could not answer a lookup', error));
    });
  }

  /** HAProxy sends "ID REASON PORT ADDRESS" for what it refuses by itself. */
  private readLog(line: string): void {
    const [, id = '', reason, port, address = ''] = /^(\w{8}) (limit|no-name|address) (\d{1,5}) (\S{1,253})/.exec(line) ?? [];
    const guest = this.byId(id);
    if (guest === undefined) return;
    if (reason === 'limit') guest.refusals.count(reason, Number(port), guest.labelOf(address, Number(port)));
    else guest.refusals.count(reason === 'address' ? reason : 'no-name', Number(port), address);
  }

  private byId(id: string): Guest | undefined {
    return [...this.guests.values()].find(({ spec }) => spec.id === id);
  }
}
