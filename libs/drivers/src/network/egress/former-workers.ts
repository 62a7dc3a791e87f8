import { ANY_ANSWER, type RuntimeApi } from '../../haproxy/runtime-api.js';
import { refusalOf } from './destinations.js';
import type { GatewayState } from './gateway-state.js';

/**
 * A worker of release 0.4.0 dials by itself, and keeps its connections after an upgrade. Its table names them. Those that it does not
 * name end too, because their next request would be judged by old lists.
 */
export async function endForbiddenOfFormerWorker(api: RuntimeApi, pid: number, state: GatewayState): Promise<void> {
  const table = await api.ask(pid, { line: 'show table connections data.conn_cur gt 0', expect: /^# table|^No such table/ });
  if (!table.startsWith('#')) return;
  const byId = new Map(state.guests.map((guest) => [guest.id, guest]));
  const allowed = new Set<string>();
  for (const [, key = ''] of table.matchAll(/ key=(\S+)/g)) {
    const [source = '', id = '', address = '', port, name = ''] = key.split('/');
    const guest = byId.get(id);
    if (guest !== undefined && refusalOf(state, guest, { name, port: Number(port), address }) === undefined) allowed.add(source);
  }
  const sessions = await api.ask(pid, { line: 'show sess', expect: ANY_ANSWER });
  for (const [, session, source = ''] of sessions.matchAll(/^(0x\w+): proto=tcpv4 src=(\S+)/gm))
    if (!allowed.has(source)) await api.ask(pid, { line: `shutdown session ${session}`, expect: /^$|^No such session/ });
}
