import { Plus, X } from 'lucide-react';
import { type ReactNode, useId, useState } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { sentenceOf } from '../text/format.js';
import { searched } from '../text/search.js';
import { Button } from '../ui/button.js';
import { SearchField, VERBATIM } from '../ui/fields.js';
import { Loaded } from '../ui/notice.js';
import { Badge } from '../ui/values.js';
import { type ConfigKey, describedBy, isPattern, type KeySource, keysOf, useConfigMetadata } from './config-keys.js';

interface ConfigFormProps {
  readonly source: KeySource;
  readonly value: ConfigMap;
  readonly onChange: (config: ConfigMap) => void;
  /** Values that apply where the object sets none, such as those of its profiles. */
  readonly inherited?: ConfigMap | undefined;
  /** Keys that are shown at the top even when they are not set. */
  readonly featured?: readonly string[] | undefined;
  readonly isReadOnly?: boolean | undefined;
}

/** Keys that the server writes. The YAML view has them. */
const INTERNAL = /^(volatile|image)\./;
const MARKDOWN_LINK = /\[([^\]]+)\]\([^)]+\)/g;
const LONG_TEXT = /^(raw\.|cloud-init\.)|scriptlet$|(user|vendor)-data$|network-config$|(_|\.)(cert|certificate|ca)$/;

/** A form for a map of configuration keys, made from the server's own description of them. */
export function ConfigForm(props: ConfigFormProps): ReactNode {
  return <Loaded query={useConfigMetadata()}>{(metadata) => <Keys {...props} keys={keysOf(metadata, props.source)} />}</Loaded>;
}

function Keys({
  keys,
  source,
  value,
  onChange,
  inherited = {},
  featured = [],
  isReadOnly,
}: ConfigFormProps & { readonly keys: ConfigKey[] }): ReactNode {
  const [query, setQuery] = useState('');
  // A row keeps its place while the user fills or empties it.
  const [pinned, setPinned] = useState<readonly string[]>(() => Object.keys(value));
  const [touched, setTouched] = useState<readonly string[]>([]);
  const known = new Set(keys.map(({ name }) => name));
  const inUse = [...pinned, ...Object.keys(value).filter((name) => !touched.includes(name)), ...Object.keys(inherited)];
  const top = [...new Set([...featured.filter((name) => known.has(name)), ...inUse.toSorted()])].filter(
    (name) => known.has(name) || !INTERNAL.test(name),
  );
  const others = isReadOnly ? [] : keys.filter(({ name }) => !top.includes(name) && !isPattern(name));

  const set = (name: string, text: string): void => {
    if (!top.includes(name)) setTouched([...new Set([...touched, name])]);
    else if (!pinned.includes(name)) setPinned([...pinned, name]);
    const rest = Object.entries(value).filter(([other]) => other !== name);
    onChange(Object.fromEntries(text === '' ? rest : [...rest, [name, text]]));
  };
  const rows = (names: readonly string[]): ReactNode[] =>
    searched(names, query, (name) => `${name} ${describedBy(keys, name)?.shortdesc ?? ''}`).map((name) => (
      <KeyRow
        key={name}
        name={name}
        about={describedBy(keys, name)}
        value={value[name] ?? ''}
        inherited={inherited[name]}
        onChange={isReadOnly ? undefined : (text) => set(name, text)}
      />
    ));
  const groups = [...new Set(others.map(({ group }) => group))]
    .toSorted((a, b) => Number(a === 'miscellaneous') - Number(b === 'miscellaneous') || a.localeCompare(b))
    .map((group) => ({ group, shown: rows(others.filter((key) => key.group === group).map(({ name }) => name)) }))
    .filter(({ shown }) => shown.length > 0);
  const topRows = rows(top);

  return (
    <div className="config-form">
      {top.length + others.length > 8 && <SearchField label="Search keys" value={query} onChange={setQuery} />}
      {topRows.length > 0 && <div className="config-rows">{topRows}</div>}
      {topRows.length + groups.length === 0 && <p className="muted">{query === '' ? 'No keys are set.' : 'No key matches.'}</p>}
      {groups.length > 0 && (
        <div className="config-groups">
          {groups.map(({ group, shown }) => (
            <details key={group} open={query !== '' || undefined}>
              <summary>
                {groups.length === 1 && query === '' ? 'More keys' : sentenceOf(group)} <span className="muted">{shown.length}</span>
              </summary>
              <div className="config-rows">{shown}</div>
            </details>
          ))}
        </div>
      )}
      {!isReadOnly && source.isShown?.('user.*') !== false && (
        <AddKey
          patterns={keys.map(({ name }) => name).filter(isPattern)}
          onAdd={(name) => {
            setPinned([...pinned, name]);
            setQuery('');
          }}
        />
      )}
    </div>
  );
}

interface KeyRowProps {
  readonly name: string;
  readonly about: ConfigKey | undefined;
  readonly value: string;
  readonly inherited: string | undefined;
  /** Undefined: read-only. */
  readonly onChange: ((value: string) => void) | undefined;
}

function KeyRow({ name, about, value, inherited, onChange }: KeyRowProps): ReactNode {
  const id = useId();
  const fallback = inherited ?? about?.defaultdesc?.replaceAll('`', '') ?? '';
  const common = {
    id,
    value,
    'aria-describedby': `${id}-about`,
    onChange: (event: { target: { value: string } }) => onChange?.(event.target.value),
  };
  const text = { ...common, ...VERBATIM, placeholder: fallback, readOnly: onChange === undefined };
  const isLong = about?.type === 'blob' || LONG_TEXT.test(name) || value.includes('\n');
  return (
    <div className="config-row">
      <div>
        <div className="row">
          <label htmlFor={id}>{name}</label>
          {value === '' && inherited !== undefined && <Badge tone="info">inherited</Badge>}
          {about?.liveupdate === 'no' && <Badge>at next start</Badge>}
        </div>
        <p id={`${id}-about`} className="hint">
          {about?.shortdesc
            .replace(MARKDOWN_LINK, '$1')
            .split('`')
            .map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part))}
        </p>
      </div>
      <div className="config-control">
        {about?.type === 'bool' ? (
          <select {...common} disabled={onChange === undefined}>
            <option value="">{fallback === '' ? 'Not set' : `Not set (${fallback})`}</option>
            {[...new Set(['true', 'false', value])].filter(Boolean).map((option) => (
              <option key={option}>{option}</option>
            ))}
          </select>
        ) : isLong ? (
          <textarea {...text} rows={Math.min(Math.max(value.split('\n').length, 2), 16)} />
        ) : (
          <input {...text} />
        )}
        {onChange && (
          <Button tone="quiet" isSmall icon={X} aria-label={`Unset ${name}`} hidden={value === ''} onClick={() => onChange('')} />
        )}
      </div>
    </div>
  );
}

function AddKey({ patterns, onAdd }: { readonly patterns: readonly string[]; readonly onAdd: (name: string) => void }): ReactNode {
  const [name, setName] = useState('');
  const id = useId();
  const add = (): void => {
    if (name.trim() !== '') onAdd(name.trim());
    setName('');
  };
  return (
    <div className="add-key">
      <input
        {...VERBATIM}
        aria-label="Other key"
        placeholder={`Other key, such as ${(patterns.find((pattern) => pattern === 'user.*') ?? 'user.*').replace('*', 'owner')}`}
        list={id}
        value={name}
        onChange={({ target }) => setName(target.value)}
        onKeyDown={(event) => {
          if (event.key !== 'Enter') return;
          event.preventDefault();
          add();
        }}
      />
      <datalist id={id}>
        {patterns.map((pattern) => (
          <option key={pattern} value={pattern.replace('*', '')} />
        ))}
      </datalist>
      <Button icon={Plus} disabled={name.trim() === ''} onClick={add}>
        Add key
      </Button>
    </div>
  );
}
