/** The server key that lets the daemon keep its rules in Docker, ufw and firewalld. */
export const MANAGE_FIREWALLS = 'network.manage_firewalls';

export const MANAGE_FIREWALLS_COMMAND = `incus config set ${MANAGE_FIREWALLS}=true`;

/** The check of `incus admin doctor`. It names the key while that is off and one of those firewalls is active. */
export const FIREWALL_CHECK = 'forwarding';
