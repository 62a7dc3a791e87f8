import { Plus } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { routeName, routesExcept, type RouteSpec } from '@incus/api/ingress/route-config.js';
import { givenOptions, mergedOptions, ROUTE_OPTIONS, withHashes } from '@incus/api/ingress/route-options.js';
import type { Route } from '@incus/api/ingress/route.js';
import { parseTypedRoute } from '@incus/client/typed-route.js';
import { useInstanceSummaries } from '../../api/instance-summaries.js';
import { useMay, useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Select, type Valued } from '../../ui/fields.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { changeRoutes, holderNames, holdersOf, readRoutes, SERVER, useRoutes } from './ingress.js';
import { OptionFields } from './option-fields.js';
import { changedOptions, draftOf, NEW_DRAFT, offeredOptions, optionFlags, optionsOf, placeOf, withStoredUsers } from './route-draft.js';
import { RouteField } from './route-field.js';

interface Among {
  /** Undefined: all of the project. */
  readonly instances?: readonly string[];
}

interface Held {
  readonly route: Route;
  readonly holders: readonly string[];
}

const ABOUT = 'A host name, an optional path, and the port of the backend.';
/** No instance can have this name. */
const UNCHOSEN = '?';

const routeCommand = (verb: string, project: string, holder: string, ...words: readonly string[]): string =>
  incus('route', verb, holder !== SERVER && holder, words, projectFlag(project));

function requireRoute(text: string): RouteSpec {
  const route = parseTypedRoute(text);
  if (typeof route === 'string') throw new Error(route);
  return route;
}

export const AddRouteButton = ({ instances }: Among): ReactNode => (
  <Button
    icon={Plus}
    {...(instances ? { isSmall: true } : { tone: 'primary' })}
    onClick={() => openDialog(<AddRoute instances={instances} />)}
  >
    Add route
  </Button>
);

function AddRoute({ instances }: Among): ReactNode {
  const { project } = useSession();
  const only = instances?.length === 1 ? instances[0] : undefined;
  const [holder, setHolder] = useState(only ?? UNCHOSEN);
  const [draft, setDraft] = useState(NEW_DRAFT);
  const owner = holder === SERVER ? 'server' : 'instance';
  const options = optionsOf(draft, owner);
  const name = routeName(placeOf(draft));
  const same = useRoutes(project).data?.find((one) => one.name === name);
  const holders = same === undefined ? [] : holdersOf(same, undefined);
  const others = holders.filter((one) => one !== holder);
  const add = async (): Promise<void> => {
    const route = requireRoute(draft.text);
    const given = await withHashes(options, name);
    await changeRoutes(project, holder, (routes) => {
      const stored = routes.find((one) => routeName(one) === name)?.options;
      return [...routesExcept(routes, [route]), { ...route, options: { ...stored, ...withStoredUsers(given, stored?.password) } }];
    });
  };
  // The command replaces all users, so it names those who stay too.
  const users = holders.includes(holder) ? same?.options?.password?.replaceAll(',', '\n') : undefined;
  return (
    <FormDialog
      title={only === undefined ? 'Add a route' : `Add a route to ${only}`}
      submitLabel="Add"
      isIncomplete={holder === UNCHOSEN}
      command={routeCommand(
        'add',
        project,
        holder === UNCHOSEN ? 'INSTANCE' : holder,
        draft.text.trim() || 'HOST',
        ...optionFlags(withStoredUsers(options, same?.locked_by ? undefined : users)),
      )}
      onSubmit={add}
    >
      <RouteField about={ABOUT} value={draft.text} onChange={(text) => setDraft({ ...draft, text })} required autoFocus />
      {only === undefined && <HolderChoice instances={instances} value={holder} onChange={setHolder} />}
      {others.length > 0 && <Notice>It will share the requests of this route with {holderNames(others)}.</Notice>}
      {holders.includes(holder) && <Notice>This route exists already, and keeps its other options and users.</Notice>}
      <OptionFields owner={owner} value={draft} onChange={setDraft} />
    </FormDialog>
  );
}

function HolderChoice({ instances, ...field }: Among & Valued<string>): ReactNode {
  const { project } = useSession();
  const may = useMay();
  // The routes of the server are listed in the default project.
  const offersServer = may('server', 'can_edit') && instances === undefined && project === 'default';
  const first = [
    { value: UNCHOSEN, label: 'Choose one' },
    ...(offersServer ? [{ value: SERVER, label: 'None: an address or this console' }] : []),
  ];
  return (
    <Loaded query={useInstanceSummaries(project)}>
      {(all) => <Select label="Instance" options={[...first, ...(instances ?? all.map(({ name }) => name))]} {...field} />}
    </Loaded>
  );
}

export async function openEditRoute(route: Route, holders: readonly string[]): Promise<void> {
  const all = await Promise.all(holders.map((holder) => readRoutes(route.project, holder)));
  const sharers = all.flat().filter((one) => routeName(one) === route.name);
  if (sharers[0] === undefined) throw new Error(`Route "${route.name}" was removed`);
  openDialog(<EditRoute route={route} holders={holders} stored={{ ...sharers[0], options: mergedOptions(sharers) }} />);
}

/** Each holder gets only what the user has changed. */
function EditRoute({ route: { name, project, locked_by: lockedBy }, holders, stored }: Held & { readonly stored: RouteSpec }): ReactNode {
  const [draft, setDraft] = useState(draftOf(stored));
  const owner = holders.includes(SERVER) ? 'server' : 'instance';
  const options = optionsOf(draft, owner);
  const changes = changedOptions(stored.options ?? {}, options);
  const offered = [...offeredOptions(draft, owner), 'passthrough'];
  const dropped = givenOptions(stored.options).filter((one) => !offered.includes(one));
  const isRenamed = routeName(placeOf(draft)) !== name;
  const save = async (): Promise<void> => {
    const [{ host, path, port }, given] = [requireRoute(draft.text), await withHashes(changes, routeName(placeOf(draft)))];
    const edited = (one: RouteSpec): RouteSpec => ({
      host,
      path,
      port: port === stored.port ? one.port : port,
      options: { ...one.options, ...given },
    });
    for (const holder of holders)
      await changeRoutes(project, holder, (routes) => {
        if (!routes.some((one) => routeName(one) === name)) throw new Error(`Route "${name}" was removed from ${holderNames([holder])}`);
        return routes.map((one) => (routeName(one) === name ? edited(one) : one));
      });
  };
  const commandsOf = (holder: string): string[] => [
    routeCommand('add', project, holder, draft.text.trim() || 'HOST', ...optionFlags(isRenamed ? options : changes)),
    ...(isRenamed ? [routeCommand('remove', project, holder, name)] : []),
  ];
  return (
    <FormDialog
      title={`Edit ${name}`}
      submitLabel="Save"
      isIncomplete={draft.text === draftOf(stored).text && Object.keys(changes).length === 0}
      command={holders.flatMap(commandsOf)}
      onSubmit={save}
    >
      <RouteField about={ABOUT} value={draft.text} onChange={(text) => setDraft({ ...draft, text })} required />
      <OptionFields owner={owner} value={draft} onChange={setDraft} />
      {lockedBy && (
        <Notice tone={isRenamed ? 'warning' : 'info'}>
          It has the lock of {lockedBy.join(' and ')}, which covers only the names below that.
        </Notice>
      )}
      {dropped.length > 0 && <Notice tone="warning">This removes: {dropped.map((one) => ROUTE_OPTIONS[one].label).join(', ')}.</Notice>}
      {owner === 'instance' && (
        <p className="hint">This changes {holderNames(holders)}. What the file of a stack says returns with its next deployment.</p>
      )}
    </FormDialog>
  );
}

export function RemoveRoute({ route: { name, url, project }, holders }: Held): ReactNode {
  const remove = async (): Promise<void> => {
    for (const holder of holders) await changeRoutes(project, holder, (routes) => routes.filter((route) => routeName(route) !== name));
  };
  return (
    <ConfirmDialog
      title={`Remove ${name}`}
      submitLabel="Remove"
      loses={[holders.includes(SERVER) ? `the route at ${url}` : `access to ${holders.join(', ')} at ${url}`]}
      command={holders.map((holder) => routeCommand('remove', project, holder, name))}
      onSubmit={remove}
    >
      <p className="muted">If it has a password or allowed addresses, its name keeps them.</p>
      {!holders.includes(SERVER) && (
        <p className="muted">A route that is written in the file of a stack returns with the next deployment.</p>
      )}
    </ConfirmDialog>
  );
}
