import { z } from 'zod';
import type { ClusterMemberConfigKey } from '@incus/api/cluster/cluster.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { configMap, flag, integer, list, text } from '@incus/api/values/go-json.schema.js';
import type { EtcdAccess } from '@incus/cluster/etcd/etcd-folder.js';
import type { LogPeer } from '@incus/cluster/ports/replicated-log.js';

/** What a server and the members of a cluster say to each other when it joins, or needs a new log. */

/** A server that wants to become a member. */
export interface Application {
  /** Of its token; empty: it was introduced with it before, and its certificate says who it is. */
  readonly secret: string;
  readonly name: string;
  /** `host:port` of its API. */
  readonly address: string;
  readonly raftAddress: string;
  /** Its id in the log. */
  readonly member: string;
  /** PEM. */
  readonly certificate: string;
  readonly arch: number;
  readonly schema: number;
  readonly apiExtensions: number;
  readonly nowMs: number;
  /** It accepts connections at both addresses right now. */
  readonly isListening: boolean;
  readonly isWitness: boolean;
  /** Why it cannot encrypt the tunnels of meshes. Empty if it can. */
  readonly encryptionLack: string;
  /** What it brings along. */
  readonly content: ApplicantContent;
}

/** What lies on a server that applies: the cluster has to be able to take it as it is. */
export interface ApplicantContent {
  /** Those in which the server has something. */
  readonly projects: readonly { readonly name: string; readonly features: ConfigMap }[];
  readonly pools: readonly { readonly name: string; readonly driver: string; readonly isShared: boolean }[];
  readonly networks: readonly { readonly project: string; readonly name: string; readonly type: string; readonly addresses: ConfigMap }[];
  readonly instances: readonly ApplicantInstance[];
  readonly ports: readonly ApplicantPort[];
}

/** A NIC on a mesh network. */
export interface ApplicantPort {
  /** Of the network. */
  readonly project: string;
  readonly network: string;
  /** With its project, unless that is the default one: `PROJECT/NAME`. */
  readonly instance: string;
  readonly hwaddr: string;
  /** IP addresses in its configuration. */
  readonly fixed: readonly string[];
  /** Other IP addresses that it uses now. None if the instance is stopped. */
  readonly leased: readonly string[];
}

export interface ApplicantInstance {
  readonly project: string;
  readonly name: string;
  readonly profiles: readonly string[];
  /** Devices that it has from its profiles, with the pool of each disk that lies on one. */
  readonly inherited: ConfigMap;
  /** ACLs that its NICs name. */
  readonly acls: readonly string[];
  /** Of its routes. */
  readonly hosts: readonly string[];
}

export const ApplicantContentSchema: z.ZodType<ApplicantContent> = z
  .object({
    projects: list(z.object({ name: text, features: configMap })),
    pools: list(z.object({ name: text, driver: text, isShared: flag })),
    networks: list(z.object({ project: text, name: text, type: text, addresses: configMap })),
    instances: list(
      z.object({ project: text, name: text, profiles: list(text), inherited: configMap, acls: list(text), hosts: list(text) }),
    ),
    ports: list(z.object({ project: text, network: text, instance: text, hwaddr: text, fixed: list(text), leased: list(text) })),
  })
  .nullish()
  .transform((content) => content ?? { projects: [], pools: [], networks: [], instances: [], ports: [] });

/** Fields of a newer version are skipped: what is wrong with its application is told in words. */
export const ApplicationSchema: z.ZodType<Application> = z.object({
  secret: text,
  name: text,
  address: text,
  raftAddress: text,
  member: text,
  certificate: text,
  arch: integer,
  schema: integer,
  apiExtensions: integer,
  nowMs: integer,
  isListening: flag,
  isWitness: flag,
  encryptionLack: text,
  content: ApplicantContentSchema,
});

/** What is wrong with an application, and what the applicant has to look at itself. */
export interface Examination {
  readonly problems: readonly string[];
  readonly keys: readonly ClusterMemberConfigKey[];
  readonly pools: readonly { readonly name: string; readonly driver: string }[];
  readonly networks: readonly { readonly name: string; readonly type: string }[];
  /** Of the database, which the applicant is given. */
  readonly databaseBytes: number;
  /** Those that are there. Addresses are `host:port`; `raftAddress` is empty if the log is in etcd. */
  readonly members: readonly { readonly name: string; readonly address: string; readonly raftAddress: string }[];
}

/** What an applicant is told once it is let in. */
export interface Admission {
  readonly nodeId: number;
  /** The log's cluster. */
  readonly cluster: string;
  readonly peers: readonly LogPeer[];
  /** What all members show to clients, PEM. */
  readonly certificate: string;
  readonly key: string;
  /** Set if the log is in etcd. */
  readonly etcd?: EtcdAccess | undefined;
}

/** Another place in the log, for a member that lost its own. */
export interface RenewedPlace {
  /** The log's cluster. */
  readonly cluster: string;
  /** Those who have what it lost. */
  readonly peers: readonly LogPeer[];
  /** Set if the log is in etcd. */
  readonly etcd?: EtcdAccess | undefined;
}
