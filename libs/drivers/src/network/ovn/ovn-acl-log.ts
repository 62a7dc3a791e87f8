import { createInterface } from 'node:readline';
import { createReadStream } from '../../host/lanes/streams.js';

/** Where OVN's controller writes on every member. */
export const CONTROLLER_LOG = '/var/log/ovn/ovn-controller.log';

/** Packets that rules of an ACL logged, one JSON object each, as Incus has them. */
export async function readAclLog(acl: number, path = CONTROLLER_LOG): Promise<string[]> {
  const entries: string[] = [];
  for await (const line of createInterface({ input: createReadStream(path) })) {
    const entry = aclLogEntry(line, acl);
    if (entry !== undefined) entries.push(JSON.stringify(entry));
  }
  return entries;
}

/** @returns Undefined for a line that is not about this ACL. */
export function aclLogEntry(line: string, acl: number): Readonly<Record<string, string | undefined>> | undefined {
  const [time = '', , module = '', , text, ...more] = line.split('|');
  if (text === undefined || more.length > 0 || !module.startsWith('acl_log')) return undefined;
  const fields = new Map(
    text.split(',').flatMap((part) => {
      const [key = '', value, ...rest] = part.trim().split('=');
      return value === undefined || rest.length > 0 ? [] : [[key, value.replace(/^"|"$/g, '')] as const];
    }),
  );
  // Incus uses one name for an ACL on all networks.
  const list = /^incus_(?:net\d+_)?acl(\d+)-/.exec(fields.get('name') ?? '')?.[1];
  const [, proto] = (fields.get('direction') ?? '').split(' ');
  const [src, dst] = ['src', 'dst'].map((end) => fields.get(`nw_${end}`) ?? fields.get(`ipv6_${end}`));
  const at = new Date(time);
  if (list !== String(acl) || proto === undefined || src === undefined || dst === undefined || Number.isNaN(at.getTime())) return undefined;
  return {
    ...{ time: at.toISOString().replace(/\.\d+Z$/, 'Z'), proto, src, dst },
    ...{ src_port: fields.get('tp_src'), dst_port: fields.get('tp_dst') },
    ...{ icmp_type: fields.get('icmp_type'), icmp_code: fields.get('icmp_code'), action: fields.get('verdict') },
  };
}
