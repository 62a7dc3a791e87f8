import { MANAGE_FIREWALLS_COMMAND } from '@incus/api/server/other-firewalls.js';
import { quote } from '@incus/api/values/go-text.js';
import { failure, ok, type Outcome, warning } from '@incus/drivers/host/checks/host-check.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import { bridgeSettings } from '@incus/drivers/network/config/bridge-settings.js';
import { adviceFor, readNftConfig } from '@incus/drivers/network/other-firewalls/advice.js';
import { firewallOf } from '@incus/drivers/network/other-firewalls/filter-table.js';
import { isFromClients, type Traffic } from '@incus/drivers/network/other-firewalls/flow.js';
import { bridgeFlows } from '@incus/drivers/network/other-firewalls/network-flows.js';
import type { FirewallsReconciler } from '../../networks/reconcile/firewalls.reconciler.js';
import { droppedText, type Judged, listed } from '../../networks/watches/blocked-traffic.js';

const OBJECTS_NAMED = 5;
const OFFER = `After "${MANAGE_FIREWALLS_COMMAND}" the daemon keeps the needed rules itself, also for later networks and ports`;

/** Stands in on a server without a bridge: a firewall that drops its traffic would drop that of the first real one. */
const firstBridge = (): Traffic => ({
  owner: 'a new bridge "incusbr0"',
  flows: bridgeFlows('incusbr0', bridgeSettings('incusbr0', { 'ipv4.address': '10.158.0.1/24', 'ipv6.address': 'fd42:158::1/64' })),
});

/** Judges all traffic that this member needs by the rules that the kernel has now. */
export async function probeFirewalls(firewalls: FirewallsReconciler): Promise<Outcome> {
  if ((await findProgram('nft')) === undefined) return warning('The firewall cannot be read without nft', '');
  const { judge, isManaged } = firewalls;
  judge.forget();
  await firewalls.reconcile();
  const needs = (await firewalls.needs()).filter(({ flows }) => flows.length > 0);
  const isEmpty = needs.length === 0;
  const judged = await judge.blocked(isEmpty && !isManaged ? [firstBridge()] : needs);
  if (judged.length > 0) return blockedOutcome(judged, firewalls, isEmpty);
  if (firewalls.failures.length > 0) return warning(firewalls.failures.join('. '), 'Fix the cause. The daemon retries every minute');
  const active = listed((await judge.tables()).flatMap((table) => firewallOf(table, 'forward') ?? []));
  if (active === '') return ok('No other firewall drops traffic that networks and instances need');
  return ok(isManaged ? `The daemon keeps the needed rules in ${active}` : `The needed traffic passes ${active} now. ${OFFER}`);
}

async function blockedOutcome(judged: readonly Judged[], { isManaged, failures }: FirewallsReconciler, isEmpty: boolean): Promise<Outcome> {
  const blocked = judged.flatMap((one) => one.blocked);
  const { commands, unsaved } = adviceFor(blocked, await readNftConfig());
  const sentences = [...judged.slice(0, OBJECTS_NAMED).map(droppedText), ...failures];
  if (judged.length > OBJECTS_NAMED) sentences.push(`It drops traffic of ${judged.length} networks and instances in all`);
  if (!isManaged && blocked.some(({ firewall }) => firewall !== undefined)) sentences.push(OFFER);
  if (unsaved.length > 0)
    sentences.push(
      `Also add the rules for ${listed(unsaved.map((chain) => quote(chain)))} to that firewall's files, or a reboot removes them`,
    );
  // An operator may have closed a published port, or IPv6, on purpose.
  const isError = !isEmpty && blocked.some(({ flow }) => flow.purpose === 'tunnel' || (flow.family === 4 && !isFromClients(flow)));
  return (isError ? failure : warning)(sentences.join('. '), `Run: ${commands.join('; ')}`);
}
