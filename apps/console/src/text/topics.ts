/** The everyday words by which the palette finds pages, also those that users know from other products. */

export interface Topic {
  /** Its address. It is offered if the side bar has the page that the address begins with. */
  readonly to: string;
  /** Of a tab. A page has the title that the side bar shows. */
  readonly title?: string;
  readonly words: string;
  /** Others who see the page do not see this tab. */
  readonly isForAdministrators?: true;
}

export const TOPICS: readonly Topic[] = [
  { to: '/', words: 'health status dashboard home problems findings monitoring usage' },
  { to: '/instances', words: 'vms virtual machines containers lxc guests terminal shell console' },
  { to: '/stacks', words: 'docker compose apps applications services deploy' },
  { to: '/images', words: 'templates operating systems os catalog' },
  { to: '/profiles', words: 'defaults presets' },
  { to: '/storage', words: 'disks pools volumes isos buckets s3 zfs lvm btrfs ceph nas nfs space' },
  { to: '/backups', words: 'restore recovery restic repository repositories' },
  { to: '/protection', words: 'failover ha high availability replication replicas snapshots drills' },
  { to: '/protection/notifications', title: 'Notifications', words: 'alerts e-mail email smtp webhooks ntfy', isForAdministrators: true },
  { to: '/networks', words: 'bridges vlans dhcp dns ip addresses subnets nat port forwarding load balancers mesh vpn wireguard' },
  { to: '/routes', words: 'https domains host names hostnames urls websites reverse proxy ingress publish' },
  { to: '/routes/certificates', title: 'Certificates of routes', words: "https tls ssl acme letsencrypt let's encrypt" },
  { to: '/network-acls', words: 'firewall rules security groups block allow ports' },
  { to: '/cluster', words: 'servers nodes hosts members join reboot evacuate maintenance upgrade doctor hardware' },
  { to: '/projects', words: 'tenants teams quotas limits namespaces share' },
  { to: '/access', words: 'users people accounts groups roles permissions rights rbac invite share' },
  { to: '/access/tokens', title: 'API tokens', words: 'keys automation terraform ci' },
  { to: '/access/certificates', title: 'Client certificates', words: 'trust remotes tls' },
  { to: '/access/logins', title: 'Logins', words: 'users sessions sign in links passwords' },
  { to: '/access/passkeys', title: 'Passkeys', words: 'passwords 2fa mfa webauthn' },
  { to: '/settings', words: 'configuration options preferences sso oidc metrics prometheus' },
  { to: '/operations', words: 'tasks jobs history' },
  { to: '/warnings', words: 'errors problems' },
  { to: '/audit', words: 'logs history who changed' },
];

/** Whether each word of the query begins one of these words. So "ha" does not find "share", nor "user" a "browser". */
export function beginsWords(query: string, words: string): boolean {
  const known = words.toLowerCase().split(/\s+/);
  const typed = query.toLowerCase().split(/\s+/).filter(Boolean);
  return typed.length > 0 && typed.every((word) => known.some((one) => one.startsWith(word)));
}
