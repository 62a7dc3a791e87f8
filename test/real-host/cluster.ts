/** A second member for the server's cluster. A second emulated server would cost much more. */
import { join } from 'node:path';
import { ROOT } from '../harness/root.js';
import { quote } from './command.js';
import { SERVER_ADDRESS } from './recipes.mjs';
import type { Server } from './server.js';

export const TWIN_DIR = '/var/lib/incus-twin';
const [TWIN_GATEWAY, TWIN_ADDRESS] = ['198.51.100.1', '198.51.100.2'];
/** As in `incusd.service`. With a lower weight, the server's own daemon would starve it, and then find it unreachable. */
const TWIN_UNIT = 'Type=notify TimeoutStartSec=600 KillMode=process Delegate=yes LimitNOFILE=1048576 Slice=-.slice CPUWeight=1000';

/** Makes the server the member `server` of a new cluster. @returns The arguments of `incus` with which a daemon joins it. */
export async function invite(server: Server, name: string, address: string): Promise<string[]> {
  await server.ok(`incus config set core.https_address=${SERVER_ADDRESS}:8443; incus cluster enable server`);
  const request = {
    enabled: true,
    server_name: name,
    server_address: `${address}:8443`,
    cluster_address: `${SERVER_ADDRESS}:8443`,
    cluster_certificate: await server.ok('cat /var/lib/incus/cluster.crt'),
    cluster_token: await server.ok(`incus cluster add ${name} --quiet`),
  };
  return ['query', '--wait', '-X', 'PUT', '/1.0/cluster', '-d', JSON.stringify(request)];
}

/** Adds the member `twin`: a second daemon on the server, in a network namespace. Unlike the neighbour, it has the server's CPU and AppArmor. */
export async function addTwin(server: Server): Promise<void> {
  const [ownNetwork] = await server.bring(join(ROOT, 'tools/own-network.sh'));
  await server.ok(`ip netns add twin
    ip link add twin0 up type veth peer name lan0 netns twin
    ip address add ${TWIN_GATEWAY}/24 dev twin0
    printf '%s\\n' 'link set lan0 up' 'address add ${TWIN_ADDRESS}/24 dev lan0' 'route add default via ${TWIN_GATEWAY}' | ip -n twin -batch -
    mkdir -m 711 ${TWIN_DIR}
    systemd-run --quiet --unit incusd-twin --setenv INCUS_DIR=${TWIN_DIR} ${TWIN_UNIT.replace(/\S+/g, '-p $&')} \\
      nsenter --net=/run/netns/twin unshare --mount sh ${ownNetwork} incusd --logfile /var/log/incus/twin.log`);
  const joining = await invite(server, 'twin', TWIN_ADDRESS);
  await server.ok(`INCUS_DIR=${TWIN_DIR} incus ${joining.map(quote).join(' ')}`);
}
