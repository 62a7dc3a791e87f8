import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { APPLY_FIELDS, APPLY_KINDS, type ApplyField, type ApplyObject, bareObject, isApplyKind } from '@incus/api/server/apply.js';
import type { Described } from '@incus/client/compose/described.js';
import type { YamlValue } from '@incus/client/compose/yaml-value.js';
import { quoted } from '../../output/go-text.js';
import { fieldsOf } from '../../output/conform.js';

/** What `show` prints beside the fields that can be set. */
const READ_ONLY: ReadonlySet<string> = new Set(
  'used_by status status_code managed locations created_at last_used_at stateful expanded_config expanded_devices'.split(' '),
);

const text = (value: YamlValue): string => value.text();
const flag = (value: YamlValue): boolean => value.flag();
const texts = (value: YamlValue): string[] => value.texts();

function rules(value: YamlValue): NetworkAclRule[] {
  const known = fieldsOf('NetworkACLRule').map(({ yamlName }) => yamlName);
  return value.items().map((rule) => {
    const given = [...rule.entries(known)].map(([name, field]) =>
      known.includes(name) ? ([name, field.text()] as const) : field.fail(`a rule has no such field. It has ${known.join(', ')}`),
    );
    return { action: '', state: '', ...Object.fromEntries(given) };
  });
}

/** The others come from the client's remotes, or from Compose files. */
type DocumentField = Exclude<ApplyField, 'source' | 'pull' | 'waits_for' | 'restarts_with'>;

const READERS: { readonly [F in DocumentField]: (value: YamlValue) => ApplyObject[F] } = {
  ...{ project: text, pool: text, description: text, type: text, driver: text, content_type: text, architecture: text, image: text },
  ...{ state: text, ephemeral: flag, restart: flag, exclusive: flag, addresses: texts, depends_on: texts, ingress: rules, egress: rules },
  // A server that is not clustered shows `none`.
  location: (value) => value.text().replace(/^none$/, ''),
  profiles: (value) => (value.kind === 'missing' ? null : value.texts()),
  config: (value) => value.textMap(),
  devices: (value) => value.textMaps(),
  member_config: (value) => value.textMaps(),
};

/** @throws Error that names the file and the line */
export function describedBy(origin: YamlValue): Described {
  const entries = origin.entries();
  const [kind, name] = [entries.get('kind')?.text() ?? '', entries.get('name')?.text() ?? ''];
  if (!isApplyKind(kind))
    return origin.fail(
      `${kind === '' ? 'the document has no kind' : `unknown kind ${quoted(kind)}`}. Use one of ${APPLY_KINDS.join(', ')}`,
    );
  if (name === '') origin.fail(`the ${kind} has no name`);
  const fields = APPLY_FIELDS[kind].filter((field): field is DocumentField => field in READERS);
  const given = [...origin.entries(fields)].flatMap(([key, value]) => {
    const field = fields.find((one) => one === key);
    if (field !== undefined) return [[field, READERS[field](value)] as const];
    const isShown = READ_ONLY.has(key) || (kind === 'volume' && key === 'type' && value.text() === 'custom');
    return key === 'kind' || key === 'name' || isShown ? [] : value.fail(`kind ${kind} has no such field. It has ${fields.join(', ')}`);
  });
  return { object: { ...bareObject(kind, name), ...Object.fromEntries(given) }, origin };
}
