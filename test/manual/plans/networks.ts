import type { Plan } from '../plan.js';

const WITH_LAN = 'minimal_server; incus network create lan ipv4.address=10.20.0.1/24 ipv4.nat=true ipv6.address=none';
const WEB_ON_LAN = `${WITH_LAN}; incus profile device set default eth0 network=lan; incus launch debian web`;
/** The stand-in for the image server has port 443 on each machine. */
const FREE_HTTPS_PORT = 'incus config set ingress.https_port=9443';

export const NETWORK_PLANS: Readonly<Record<string, Plan>> = {
  'docs/networks/other-firewalls.md': { setup: 'minimal_server' },
  'docs/networks/networks.md': {
    setup: 'systemctl start incusd; form_cluster two; machine single; on single "minimal_server; ip address add 192.0.2.1/24 dev eth0"',
    steps: [
      { at: 'incus network create lan', on: ['single'] },
      { at: 'incus network create office --type=macvlan parent=eth1 --target one', on: ['one'] },
      { at: 'incus network set lan tunnel', on: ['single'] },
    ],
  },
  'docs/networks/nics.md': {
    setup: WEB_ON_LAN,
    steps: ['limits', 'limits', 'queue'].map((key) => ({
      at: `incus config device set web eth0 ${key}`,
      kernelLacks: /the kernel of the host cannot do it/,
    })),
  },
  'docs/networks/port-forwarding.md': { setup: WEB_ON_LAN },
  'docs/networks/routes.md': {
    setup: `${WEB_ON_LAN}; ${FREE_HTTPS_PORT}; incus create debian api; incus project create team -c restricted=true`,
    steps: [{ at: 'incus route list', after: 'has https://shop.example.com:9443 <"$OUTPUT"' }],
  },
  'docs/networks/route-options.md': {
    setup: `${WEB_ON_LAN}; incus create debian mail; incus create debian traefik`,
    steps: [{ at: 'incus route list', after: 'has password=ann <"$OUTPUT"' }],
  },
  'docs/networks/acls.md': {
    setup: `${WITH_LAN}; incus launch debian web --network lan`,
    steps: [{ at: 'incus config device set web eth0 security.acls', kernelLacks: /needs a kernel with connection tracking/ }],
  },
  'docs/networks/egress.md': { setup: `${WITH_LAN}; incus launch debian agent --network lan; incus project create ci` },
  'docs/networks/closed-projects.md': {
    setup: `${WITH_LAN}; incus network create office ipv4.address=none ipv6.address=none; incus project create team -c restricted=true`,
  },
  'docs/networks/bgp.md': { setup: WITH_LAN },
  'docs/networks/dns-zones.md': { setup: WITH_LAN },
  'docs/networks/mesh.md': {
    setup:
      'minimal_server; form_cluster two; incus project create shop -c features.networks=true -c restricted=true; incus launch debian old',
    steps: [
      {
        at: 'incus exec web',
        before: `for name in web db; do
          eventually "incus exec $name -- grep nameserver /etc/resolv.conf"
          eventually "incus exec $name -- ip -6 address show eth0 | grep global | grep -v tentative"
        done`,
      },
      {
        at: 'incus config device set shop-db',
        before: 'incus launch debian shop-db --network net0',
        after: `eventually 'incus exec web -- ping -4 -c1 -W1 postgres'`,
      },
      { at: 'incus network create net0 --project', after: 'incus network get net0 ipv4.address --project shop | has ^10.200' },
      { at: 'incus restart', after: `eventually 'incus exec old -- ping -c1 -W1 db'` },
    ],
  },
  'docs/networks/floating-addresses.md': {
    setup: `minimal_server; form_cluster two; machine client; incus project create shop
      incus network create net0 --type=mesh ipv4.address=10.50.0.1/24; incus profile device set default eth0 network=net0
      incus launch debian web1 --target one -d eth0,ipv4.address=10.50.0.11
      incus launch debian web2 --target two -d eth0,ipv4.address=10.50.0.12
      for name in web1 web2; do incus exec $name -- sh -c 'hostname >/root/index.html; httpd -h /root </dev/null >/dev/null 2>&1'; done`,
    steps: [
      { at: 'incus network forward port add', after: `eventually 'on client "curl -sm 2 http://10.0.0.100" | has web1'` },
      {
        at: 'incus network load-balancer info',
        after: `for name in web1 web2; do eventually "on client 'curl -sm 2 http://10.0.0.101' | has $name"; done`,
      },
      {
        at: 'incus config set core.https_floating',
        after: `eventually 'on client "curl -ksm 2 https://10.0.0.102:8443/1.0" | has Success'`,
      },
    ],
  },
  'docs/networks/ingress.md': {
    setup: `minimal_server; ${FREE_HTTPS_PORT}; form_cluster two; machine client`,
    steps: [
      { at: 'incus config set ingress.address', after: `eventually 'on client "curl -sim 2 http://10.0.0.1" | has HTTP/1.1'` },
      { at: 'incus config set ingress.floating', after: `eventually 'on client "curl -sim 2 http://10.0.0.100" | has HTTP/1.1'` },
    ],
  },
  'docs/networks/ovn.md': {
    setup:
      'minimal_server; form_cluster two three; ovn_central; for name in one two three; do on $name ovn_host; done; incus cluster role add one ovn-chassis',
    steps: [
      {
        at: 'incus network load-balancer create',
        before: 'ovn_web_server web1 10.30.0.11; ovn_web_server web2 10.30.0.12',
      },
      {
        at: 'incus network load-balancer info',
        after: `for name in web1 web2; do eventually "from_uplink curl -sm 2 http://192.0.2.110 | has $name"; done`,
      },
      { at: 'incus network integration create', before: 'ovn_interconnect' },
      { at: 'incus network peer create', after: 'ovn-ic-nbctl ts-list | has offices' },
    ],
  },
};
