/** Names of a network's rows in the northbound database, as Incus has them: its networks can be taken over. */
export const ovnNames = (id: number) => {
  const prefix = `incus-net${id}`;
  const group = `incus_net${id}`;
  const [router, inside, outside] = [`${prefix}-lr`, `${prefix}-ls-int`, `${prefix}-ls-ext`];
  return {
    prefix,
    /** Port group of all instances; names of groups and sets have no dashes. */
    group,
    router,
    insideSwitch: inside,
    outsideSwitch: outside,
    routerInsidePort: `${router}-lrp-int`,
    routerOutsidePort: `${router}-lrp-ext`,
    insideRouterPort: `${inside}-lsp-router`,
    outsideRouterPort: `${outside}-lsp-router`,
    providerPort: `${outside}-lsp-provider`,
    chassisGroup: prefix,
    addresses: (family: 4 | 6): string => `${group}_routes_ip${family}`,
    addressSet: (id: number, family: 4 | 6): string => `${group}_set${id}_ip${family}`,
    aclGroup: (acl: number | string): string => `${group}_acl${acl}`,
    peerPort: (network: number): string => `${router}-lrp-peer-net${network}`,
    loadBalancer: (address: string, protocol: string): string => `${prefix}-lb-${address}-${protocol}`,
    port: (instance: string, device: string): string => `${prefix}-instance-${instance}-${device}`,
    /** The prefix of the ports for a member's external interfaces. The interface's name follows it. */
    externalPorts: (member: number): string => `${prefix}-external-n${member}-`,
    /** The router's port on a transit switch. */
    transitPort: (name: string): string => `${router}-lrp-ts-${name}`,
    transitGroup: (name: string): string => `${prefix}-ts-${name}`,
    /** The key of a row that has no name. */
    row: (...parts: readonly (string | number)[]): string => [`net${id}`, ...parts].join('/'),
  };
};

export type OvnNames = ReturnType<typeof ovnNames>;

/** The network that a row is named after. The name alone does not make the row ours: see `OwnRows`. */
export function networkOfRow(name: string): number | undefined {
  const id = /^incus[-_]net([1-9]\d*)(?:[-_]|$)/.exec(name)?.[1];
  return id === undefined ? undefined : Number(id);
}

/** By table, the names above. */
const GENERATED: Readonly<Record<string, RegExp>> = {
  Address_Set: /^incus_net\d+_(routes|set\d+)_ip[46]$/,
  HA_Chassis_Group: /^incus-net\d+(-ts-.+)?$/,
  Load_Balancer: /^incus-net\d+-lb-[\d.:a-f]+-(tcp|udp|inside)$/,
  Logical_Router: /^incus-net\d+-lr$/,
  Logical_Router_Port: /^incus-net\d+-lr-lrp-(int|ext|peer-net\d+|ts-.+)$/,
  Logical_Switch: /^incus-net\d+-ls-(int|ext)$/,
  Logical_Switch_Port: /^incus-net\d+-(ls-(int|ext)-lsp-(router|provider)|instance-.+|external-n\d+-.+)$/,
  Port_Group: /^incus_net\d+(_acl\d+|_(in|e)gress_(allow|allow_stateless|drop|reject)(_logged)?)?$/,
};

/** Whether this program could have chosen the name. */
export const isGeneratedName = (table: string, name: string): boolean => GENERATED[table]?.test(name) === true;

/** The name of a NIC's logical switch port. */
export const portName = (
  network: number,
  nic: { readonly instanceKey: string; readonly device: string; readonly portKey?: string },
): string => ovnNames(network).port(nic.portKey || nic.instanceKey, nic.device);
