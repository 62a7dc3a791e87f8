import type { ServerConfigKeyName } from './server-config-keys.js';

/**
 * What each server key does, for `GET /1.0/metadata/configuration` and `docs/reference/configuration.md`. Undefined: the key is accepted, but the
 * feature that it belongs to is not built, so it is shown to nobody.
 */
export const SERVER_CONFIG_TEXTS: Readonly<Record<ServerConfigKeyName, string | undefined>> = {
  'acme.agree_tos': 'Agrees to the terms of service of the ACME CA.',
  'acme.ca_url': 'URL of the directory of the ACME CA.',
  'acme.challenge': 'How the CA checks the domain: `HTTP-01` or `DNS-01`.',
  'acme.domain': 'Domains, separated by commas, for which the server gets its [certificate by ACME](../access/acme.md).',
  'acme.eab.hmac': 'Key for external account binding, in Base64 for URLs.',
  'acme.eab.kid': 'Key ID for external account binding.',
  'acme.email': 'E-mail address of the account at the ACME CA.',
  'acme.http.port': 'Address and port at which each member answers `HTTP-01` during an order.',
  'acme.provider': 'The [DNS provider](../access/acme.md#dns-providers) of lego for `DNS-01`.',
  'acme.provider.environment': 'Environment of lego, such as the credentials of the DNS provider: one `NAME=VALUE` on each line.',
  'acme.provider.resolvers': 'DNS servers, separated by commas, that lego asks during `DNS-01`.',

  'audit.max_records':
    'The [audit log](../access/audit.md#limits) removes its oldest records beyond this number, except those of the last 7 days. 0: no limit.',
  'audit.retention': 'How long the [audit log](../access/audit.md) keeps its records, such as `90d` or `1y`.',

  'audit.webhook.secret': 'Key that signs what is sent to `audit.webhook.url`: `whsec_` and 24 to 64 random bytes in Base64.',
  'audit.webhook.url':
    'Address to which every record of the audit log is [sent](../access/audit.md#send-records-to-another-system), once there is a secret too.',

  'authorization.client.default':
    '[Authorizer](../access/identity.md#authorization-by-class-of-client) of the clients whose class has none: `allow`, `deny`, `openfga` or `scriptlet`.',
  'authorization.client.oidc':
    'Authorizer of OIDC users: `allow`, `deny`, `openfga`, `scriptlet`, or the roles of their `groups`. Without it, OpenFGA decides if it is configured, and otherwise their groups. `allow` makes every account of the issuer an administrator.',
  'authorization.client.tls': 'Authorizer of certificates that are not restricted: `allow`, `deny`, `openfga` or `scriptlet`.',
  'authorization.client.tls-restricted':
    'Authorizer of restricted certificates: their projects (`tls` or `allow`), `deny`, `openfga` or `scriptlet`.',
  'authorization.client.unix': 'Authorizer of local users other than root: `allow`, `deny` or `scriptlet`.',
  'authorization.openfga.api.token': 'Token for the OpenFGA server.',
  'authorization.openfga.api.url':
    'URL of an [OpenFGA](../access/identity.md#openfga) server. It is used once the token and the store are set too.',
  'authorization.openfga.store.id': 'ID of the OpenFGA store that holds the permissions.',
  'authorization.openfga.tls.identifier': 'What names a certificate in OpenFGA: its `name` in the trust store, or its `fingerprint`.',
  'authorization.scriptlet':
    'Starlark program that must allow every request of a remote client: an [authorization scriptlet](../access/identity.md#authorization-scriptlets).',

  'backups.compression_algorithm': 'Program that compresses backups, such as `gzip`, `zstd` or `none`; it may have arguments.',

  'cluster.cold_start_wait':
    'Seconds for which healing waits for a missing member after the cluster has regained its quorum, before it starts older replicas; `0` does not wait.',
  'cluster.healing_stalled_pools':
    'Healing also starts the replicas of instances whose local pool has [stalled](../clusters/stalled-members.md#a-pool-that-stalls-for-good) for `cluster.healing_threshold`.',
  'cluster.healing_threshold': 'Seconds after which the instances of an offline member are started on other members; `0` turns this off.',
  'cluster.https_address': 'Address and port at which this member answers the other members.',
  'cluster.images_minimal_replica': 'Number of members that keep a copy of each image; `-1` means all of them.',
  'cluster.join_token_expiry': 'Lifetime of a token to join the cluster.',
  'cluster.max_standby': 'Number of members that hold a copy of the database and can replace a voter.',
  'cluster.max_voters': 'Number of members that vote on changes of the database; an odd number.',
  'cluster.offline_threshold': 'Seconds without an answer after which a member counts as offline.',
  'cluster.rebalance.batch': 'Number of VMs that rebalancing moves at a time.',
  'cluster.rebalance.cooldown': 'Minimum time before rebalancing moves the same VM again.',
  'cluster.rebalance.interval': 'Minutes between two checks of the load of the members; `0` turns rebalancing off.',
  'cluster.watchdog_device':
    'A [watchdog](../protection/outages.md#watchdog), such as `/dev/watchdog0`, that resets this host if its fence process dies or its kernel stalls.',
  'cluster.upgrade_finalize':
    'With `manual`, an upgrade takes its schema step only after `incus cluster upgrade --finalize`. Until then members can go back.',
  'cluster.rebalance.threshold': 'Load difference in percent between the busiest and the idlest member at which VMs are moved.',

  'core.bgp_address': 'Address and port at which BGP peers of networks (`bgp.peers.*`) connect, such as `:179`.',
  'core.bgp_asn': 'BGP autonomous system number (ASN) of all members.',
  'core.bgp_routerid': 'BGP router ID of this member, as an IPv4 address.',
  'core.debug_address': undefined,
  'core.dns_address': 'Address and port for DNS zone transfers (AXFR, IXFR) of network zones.',
  'core.https_address': 'Address and port of the HTTPS API. Without it, the API is served only on the Unix socket.',
  'core.https_allowed_credentials': 'Lets pages of `core.https_allowed_origin` use the certificate of the browser.',
  'core.https_allowed_headers': 'Headers that pages of other origins may send (`Access-Control-Allow-Headers`).',
  'core.https_allowed_methods': 'Methods that pages of other origins may use (`Access-Control-Allow-Methods`).',
  'core.https_allowed_origin':
    'Origin whose pages may use the API, such as `https://ui.example.com`; `*` allows any page, but only without a certificate.',
  'core.https_allowed_websocket_origin':
    'Origins whose pages may open websockets with the certificate of the browser, separated by commas; `*` allows every page.',
  'core.https_floating_address':
    'A [floating address](../networks/floating-addresses.md#the-api-and-the-console) at which one server serves the API, on the port of its `core.https_address`.',
  'core.https_trusted_proxy': 'Addresses of proxies that send the addresses of clients in the PROXY protocol, separated by commas.',
  'core.login_expiry': 'How long a [login by link or passkey](../access/browser-login.md) lasts, such as `30M` or `7d`; at most one year.',
  'core.login_idle_expiry': 'How long the login of a [colleague](../tasks/share-a-project.md) lasts after its last use; at most one year.',
  'core.metrics_address': 'Address and port for metrics only.',
  'core.metrics_authentication': 'Whether metrics need a client certificate.',
  'core.proxy_http':
    'Proxy for outgoing HTTP: image downloads, the OIDC issuer, OpenFGA, webhooks and Loki. Without it the environment variable `HTTP_PROXY` applies.',
  'core.proxy_https':
    'Proxy for outgoing HTTPS: image downloads, the OIDC issuer, OpenFGA, webhooks and Loki. Without it the environment variable `HTTPS_PROXY` applies.',
  'core.proxy_ignore_hosts': 'Hosts, domains and subnets that are reached without a proxy, separated by commas.',
  'core.remote_token_expiry': 'Lifetime of a token for a new client.',
  'core.shutdown_action':
    'With `evacuate`, a cluster member is [evacuated](../clusters/clusters.md#evacuate-a-member) before its host shuts down.',
  'core.shutdown_timeout': 'Minutes that a shutdown waits for running operations.',
  'core.storage_buckets_address': 'Address and port of the S3 server for the storage buckets of this server. The default port is 9000.',
  'core.syslog_socket': 'Opens a socket for log messages of other programs, and publishes them as events.',
  'core.trust_ca_certificates': 'Trusts every client whose certificate was signed by the CA in `server.ca`.',

  'egress.internal_names':
    'Names on [egress lists](../networks/egress.md#internal-servers) that may resolve to private addresses, and private addresses or subnets that lists may have, each with an optional `:PORT`, separated by commas.',
  'egress.nameservers': "DNS servers that resolve the names on egress lists instead of the network's and the host's, separated by commas.",

  'images.auto_update_cached': 'Updates images that were downloaded for an instance.',
  'images.auto_update_interval': 'Hours between two checks for newer versions of images; `0` turns them off.',
  'images.catalog_server': 'Simplestreams server whose images the web console offers for new instances.',
  'images.compression_algorithm': 'Program that compresses published images, such as `gzip`, `zstd` or `none`; it may have arguments.',
  'images.default_architecture': 'Architecture of new instances in a cluster with several architectures, if the image does not name one.',
  'images.remote_cache_expiry': 'Days after which an unused downloaded image is deleted.',

  'ingress.address':
    'Turns on the proxy for [routes](../networks/routes.md): `0.0.0.0`, `::` for both families, or IP addresses separated by commas.',
  'ingress.floating_address':
    'A [floating address](../networks/floating-addresses.md) at which one server answers for all routes. It turns on the proxy too.',
  'ingress.http_port': 'Port on which the proxy redirects to HTTPS, and answers ACME challenges.',
  'ingress.https_port': 'Port on which the proxy serves routes.',
  'ingress.private_domains':
    "Domains whose routes get certificates from the cluster's CA instead of ACME, separated by commas. Names such as `.internal` and `.lan` always do.",
  'ingress.proxy_protocol': 'The trusted proxies begin each connection with the PROXY protocol, and their headers do not count.',
  'ingress.public_http_port': 'Port at which visitors reach `ingress.http_port` through a router.',
  'ingress.public_https_port': 'Port at which visitors reach `ingress.https_port` through a router. Redirects and URLs have it.',
  'ingress.routes': '[Routes to targets that are no instances](../networks/route-options.md#targets-that-are-no-instances).',
  'ingress.trusted_proxies':
    'Addresses and subnets of [proxies in front](../networks/ingress.md#behind-a-router-a-tunnel-or-a-cdn), whose `X-Forwarded-For` and `X-Forwarded-Proto` count.',

  'instances.disk.later_mounts':
    'A container that starts with an unrestricted disk without `propagation` sees [later mounts of the host](../storage/container-disks.md#mounts-below-the-source) in it. An upgrade from 0.4.0 or older sets it, and so can a takeover.',
  'instances.lxcfs.per_instance':
    'Gives each container [its own lxcfs process](../instances/instance-settings.md#lxcfs), from its next start on.',
  'instances.nic.host_name': 'Host-side interface names of NICs: `random`, or `mac` for names made from the MAC address.',
  'instances.placement.scriptlet': 'Starlark scriptlet that chooses the member for a new instance.',
  'instances.tpm.platform_cert':
    'CA certificate, in PEM, that [signs the endorsement keys](../instances/instance-settings.md#tpm-certificates) of new TPMs.',
  'instances.tpm.platform_key': 'Private key of `instances.tpm.platform_cert`, in PEM.',

  'loki.api.ca_cert': 'CA certificate for Loki, in PEM. Default: the CAs of the system.',
  'loki.api.url': 'Address of a Loki server, such as `https://loki.example.org:3100`. Each member sends its events there.',
  'loki.auth.password': 'Password for Loki.',
  'loki.auth.username': 'User name for Loki.',
  'loki.instance': 'Value of the label `instance`. Default: the name of the member, or of the host.',
  'loki.labels':
    'Keys of events that become labels in Loki, such as `requester-username`, separated by commas. The others are part of the line.',
  'loki.loglevel': 'Minimum log level that is sent to Loki.',
  'loki.types': 'Types of events that are sent to Loki: `lifecycle`, `logging` and `network-acl`.',

  'network.hwaddr_pattern': 'Pattern of generated MAC addresses; each `x` stands for any digit.',
  'network.manage_firewalls':
    'The daemon keeps the rules that networks and published ports need in [Docker, ufw and firewalld](../networks/other-firewalls.md).',
  'network.ovn.ca_cert': 'CA certificate for OVN, in PEM. Default: `/etc/ovn/ovn-central.crt`.',
  'network.ovn.client_cert': 'Client certificate for OVN, in PEM. Default: `/etc/ovn/cert_host`.',
  'network.ovn.client_key': 'Key of `network.ovn.client_cert`, in PEM. Default: `/etc/ovn/key_host`.',
  'network.ovn.integration_bridge': 'Open vSwitch bridge that OVN connects instances through.',
  'network.ovn.northbound_connection':
    'Northbound database of OVN, such as `ssl:192.0.2.1:6641,ssl:192.0.2.2:6641`. The first address that answers is used.',
  'network.ovs.connection': 'Database of the Open vSwitch on this server.',

  'oidc.accept_id_tokens': 'Whether ID tokens pass as access tokens. Only for an issuer whose access tokens have the claims of ID tokens.',
  'oidc.audience': 'Audience that access tokens must name. While it is unset, they must be issued for `oidc.client.id`.',
  'oidc.claim':
    'Claim that holds the name of the user. Default: the e-mail address, or the subject if there is none or it is marked as not verified.',
  'oidc.client.id': 'OIDC client ID of this server or cluster.',
  'oidc.client.secret': 'OIDC client secret, if the issuer requires one for browser logins.',
  'oidc.groups.claim': 'Claim that lists the groups of a user at the issuer. Members named `claim/GROUP` are found by it.',
  'oidc.issuer': 'URL of the OpenID Connect (OIDC) issuer. Users can log in once this and `oidc.client.id` are set.',
  'oidc.scopes': 'Scopes that logins ask for, separated by commas.',

  'openfga.api.token': 'Former name of `authorization.openfga.api.token`, which has precedence.',
  'openfga.api.url': 'Former name of `authorization.openfga.api.url`, which has precedence.',
  'openfga.store.id': 'Former name of `authorization.openfga.store.id`, which has precedence.',

  'operations.retention': 'How long each member keeps its [ended operations](../clusters/operation-history.md), such as `12H` or `30d`.',

  'storage.backups_volume': 'Custom volume, as `POOL/VOLUME`, in which this member keeps backups.',
  'storage.images_volume': 'Custom volume, as `POOL/VOLUME`, in which this member keeps images.',
};

/** Of `LOGGING_KEYS`. */
export const LOGGING_TEXTS: Readonly<Record<string, string>> = {
  'lifecycle.projects': 'Projects whose lifecycle events are sent, separated by commas. Default: all projects.',
  'lifecycle.types': 'Prefixes of the actions that are sent, such as `instance-,project-`. Default: all actions.',
  'logging.level': 'Minimum log level that is sent.',
  'target.address':
    'Where events are sent: the URL of Loki or of a webhook, or `HOST:PORT` of a syslog server, with `tcp://` or `tls://` before it unless it is UDP.',
  'target.ca_cert': 'CA certificate for the target, in PEM. Default: the CAs of the system.',
  'target.facility': 'Syslog: facility of the messages, such as `auth` or `local0`. Default: `daemon`.',
  'target.instance': 'Loki: value of the label `instance`. Default: the name of the member, or of the host.',
  'target.labels': 'Loki: keys of events that become labels, separated by commas.',
  'target.password': 'Loki and webhook: password.',
  'target.secret': 'Webhook: key that signs the events: `whsec_` and 24 to 64 random bytes in Base64.',
  'target.retry': 'Attempts to send an event, one every 10 seconds. Default: until the target accepts the event.',
  'target.type': 'Kind of the target: `loki`, `syslog` or `webhook`.',
  'target.username': 'Loki and webhook: user name.',
  types: 'What is sent: `lifecycle`, `logging`, `network-acl`, and `audit` for records of the audit log.',
};
