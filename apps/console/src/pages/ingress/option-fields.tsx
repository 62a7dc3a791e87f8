import { Plus, Trash2 } from 'lucide-react';
import { Fragment, type ReactNode, useState } from 'react';
import { DEFAULT_HOST, optionKey, routeName } from '@incus/api/ingress/route-config.js';
import { BACKEND_PROTOCOLS, givenOptions, ROUTE_OPTIONS, type RouteOptionName } from '@incus/api/ingress/route-options.js';
import { NO_PASSWORD } from '@incus/api/ingress/route-passwords.js';
import type { RouteOwner } from '@incus/api/ingress/route-rules.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { Button } from '../../ui/button.js';
import { Checkbox, Segments, Select, TextArea, TextField, type Valued } from '../../ui/fields.js';
import { type DraftUser, kindOf, offeredOptions, placeOf, type RouteDraft, type RouteKind } from './route-draft.js';

/** The others are folded away. */
const USUAL: readonly RouteOptionName[] = ['to', 'redirect', 'strip_path', 'allow', 'password'];
const REQUIRED: readonly RouteOptionName[] = ['to', 'redirect'];

/** Instead of those texts of the table that speak of other options or of syntax. */
const HINTS: Partial<Record<RouteOptionName, string>> = {
  to: 'The IP address that gets the requests, at the port of the route, or `console` for this console and its API.',
  allow:
    'Addresses, subnets, `private` or `any`, separated by commas. If it is empty, the names above the route decide. `any` takes no lock from them.',
  password: 'Visitors must log in as one of these users, also for the paths below. Only a hash of each password is saved.',
  http_port: 'The port of the backend that gets plain HTTP. Without it, visitors are redirected to HTTPS.',
  proxy_protocol: 'Each TLS connection begins with the visitor’s address, by version 2 of the PROXY protocol.',
};

const hintOf = (name: RouteOptionName): ReactNode =>
  (HINTS[name] ?? ROUTE_OPTIONS[name].about).split('`').map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part));

export function OptionFields({ owner, value: draft, onChange }: { readonly owner: RouteOwner } & Valued<RouteDraft>): ReactNode {
  const place = placeOf(draft);
  const kind = kindOf(draft);
  const offered = offeredOptions(draft, owner);
  const rare = offered.filter((name) => !USUAL.includes(name));
  const [beginsOpen] = useState(givenOptions(draft.options).some((name) => rare.includes(name)));
  const kinds = [
    { value: 'serve', label: 'Serve', isDisabled: place.host === DEFAULT_HOST },
    { value: 'redirect', label: 'Redirect', isDisabled: place.host === DEFAULT_HOST },
    { value: 'passthrough', label: ROUTE_OPTIONS.passthrough.label, isDisabled: place.path !== '/' },
  ];
  const fieldOf = (name: RouteOptionName): ReactNode =>
    name === 'password' ? (
      <Fragment key={name}>
        <UserFields value={draft.users} onChange={(users) => onChange({ ...draft, users })} />
        {draft.users.length === 0 && (place.path !== '/' || draft.options.password === NO_PASSWORD) && (
          <Checkbox
            label="Take no password from the names above"
            value={draft.options.password === NO_PASSWORD}
            onChange={(isOn) => onChange({ ...draft, options: { ...draft.options, password: isOn ? NO_PASSWORD : '' } })}
          />
        )}
      </Fragment>
    ) : (
      <OptionField
        key={name}
        name={name}
        field={optionKey(routeName(place), name)}
        value={draft.options[name] ?? ''}
        onChange={(text) => onChange({ ...draft, options: { ...draft.options, [name]: text } })}
      />
    );
  return (
    <>
      <div className="field">
        <div>
          <Segments label="Kind of route" options={kinds} value={kind} onChange={(one) => onChange({ ...draft, kind: one as RouteKind })} />
        </div>
        {kind === 'passthrough' && <p className="hint">{hintOf('passthrough')}</p>}
      </div>
      {USUAL.filter((name) => offered.includes(name)).map(fieldOf)}
      <details className="route-more" open={beginsOpen || undefined}>
        <summary>More options</summary>
        <div className="stack">{rare.map(fieldOf)}</div>
      </details>
    </>
  );
}

function OptionField({ name, ...rest }: { readonly name: RouteOptionName; readonly field: string } & Valued<string>): ReactNode {
  const { type, label } = ROUTE_OPTIONS[name];
  const props = { ...rest, label, hint: hintOf(name) };
  if (type === 'bool') return <Checkbox {...props} value={isTrue(rest.value)} onChange={(isOn) => rest.onChange(isOn ? 'true' : '')} />;
  if (type === 'lines') return <TextArea {...props} rows={2} />;
  if (name === 'backend') return <Select {...props} options={[{ value: '', label: 'Default (http)' }, ...BACKEND_PROTOCOLS]} />;
  return <TextField {...props} required={REQUIRED.includes(name)} />;
}

function UserFields({ value: users, onChange }: Valued<readonly DraftUser[]>): ReactNode {
  return (
    <fieldset className="field">
      <legend>{ROUTE_OPTIONS.password.label}</legend>
      {users.map((user, index) => (
        <div key={index} className="route-user">
          <TextField
            label="User"
            value={user.name}
            onChange={(name) => onChange(users.with(index, { ...user, name }))}
            pattern="[^:\s]+"
            title="Without spaces and colons"
            required
          />
          <TextField
            label="Password"
            type="password"
            autoComplete="new-password"
            placeholder={user.stored && 'Unchanged'}
            value={user.typed}
            onChange={(typed) => onChange(users.with(index, { ...user, typed }))}
            required={user.stored === ''}
          />
          <Button tone="quiet" icon={Trash2} aria-label={`Remove user ${user.name}`} onClick={() => onChange(users.toSpliced(index, 1))} />
        </div>
      ))}
      <div>
        <Button isSmall icon={Plus} onClick={() => onChange([...users, { name: '', typed: '', stored: '' }])}>
          Add user
        </Button>
      </div>
      <p className="hint">{hintOf('password')}</p>
    </fieldset>
  );
}
