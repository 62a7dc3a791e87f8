import type { HostCheck } from '@incus/api/host/doctor.js';
import { CONTAINER_PORT, expectGuestsWork, STACK_PORT } from './first-day.js';
import type { Server } from './server.js';

interface Firewall {
  readonly on: string;
  readonly off: string;
  /** Afterwards it has only the rules of its files, as after a reboot. */
  readonly restart: string;
  /** A port that it closes. firewalld lets all DNAT through. */
  readonly closes: number;
}

const DOCKER_OFF = 'systemctl disable --no-reload --now docker.socket docker; nft delete table ip filter';
/** Docker drops forwarded packets only if it finds forwarding off, as it does at boot. */
const DOCKER_ON = 'sysctl -q net.ipv4.ip_forward=0; systemctl enable --no-reload --now docker';

export const FIREWALLS: Readonly<Record<'Docker' | 'ufw' | 'firewalld', Firewall>> = {
  Docker: { on: DOCKER_ON, off: DOCKER_OFF, restart: `${DOCKER_OFF}; ${DOCKER_ON}`, closes: STACK_PORT },
  ufw: { on: 'ufw allow 22/tcp; ufw --force enable', off: 'ufw disable', restart: 'ufw reload', closes: STACK_PORT },
  firewalld: {
    on: 'systemctl enable --no-reload --now firewalld',
    off: 'systemctl disable --no-reload --now firewalld',
    restart: 'systemctl restart firewalld',
    closes: CONTAINER_PORT,
  },
};

export const MANAGE = 'incus config set network.manage_firewalls=true';
export const UNMANAGE = 'incus config unset network.manage_firewalls';
export const DOCTOR = `incus query '/1.0/x-doctor?check=forwarding'`;
export const OUR_RULES = `{ iptables -S; ip6tables -S; cat /etc/ufw/after*.rules; find /etc/firewalld -name '*.xml'; } | sed -n '/incus-/p'`;

export async function doctorOf(server: Server): Promise<HostCheck> {
  return (JSON.parse(await server.ok(DOCTOR)) as [HostCheck])[0];
}

export async function expectAllPasses(server: Server): Promise<void> {
  await expectGuestsWork(server);
  await server.eventually(`${DOCTOR} | grep '"status": "ok"'`);
}

/** Reboots, and makes these services start before the daemon. */
export async function rebootAfter(server: Server, ...services: readonly string[]): Promise<void> {
  const units = services.map((name) => `${name}.service`).join(' ');
  await server.write('/etc/systemd/system/incusd.service.d/last.conf', `[Unit]\nAfter=${units}\n`);
  await server.reboot();
}
