import { useLocation, useParams, useRouter } from '@tanstack/react-router';
import { type ComponentType, createContext, useCallback, useContext, useSyncExternalStore } from 'react';

export const BASE = '/ui';

/** A page of the console. `$name` in its path is a parameter, and `{-$tab}` an optional one. */
export interface PageRoute {
  readonly path: string;
  readonly load: () => Promise<ComponentType>;
}

/** The parameters of the current path. One that is absent is empty. */
export function usePathParameters<Name extends string>(...names: readonly Name[]): Record<Name, string> {
  const parameters: Partial<Record<string, string>> = useParams({ strict: false });
  return Object.fromEntries(names.map((name) => [name, parameters[name] ?? ''])) as Record<Name, string>;
}

/** State that lives in the query of the address, so that it survives a reload and can be shared. Empty if absent. */
export function useSearchParameter(name: string): readonly [value: string, set: (value: string) => void] {
  const { history } = useRouter();
  const value = useLocation({ select: ({ searchStr }) => new URLSearchParams(searchStr).get(name) ?? '' });
  const set = (next: string): void => {
    const query = new URLSearchParams(history.location.search);
    if (next === '') query.delete(name);
    else query.set(name, next);
    history.replace(`${history.location.pathname}${query.size === 0 ? '' : `?${query.toString()}`}`);
  };
  return [value, set];
}

/** The address of a page, such as `/networks`. It stays in the current project unless `to` names one. */
export function useHref(): (to: string) => string {
  const [project] = useSearchParameter('project');
  return useCallback(
    (to) => {
      const [pathname = '', search = ''] = to.split('?');
      const query = new URLSearchParams(search);
      if (!query.has('project') && project !== '') query.set('project', project);
      if (query.get('project') === 'default') query.delete('project');
      return `${BASE}${pathname}${query.size === 0 ? '' : `?${query.toString()}`}`;
    },
    [project],
  );
}

export interface NavigationScope {
  /** If set, it gets the page instead of the browser. */
  divert?: (to: string) => void;
}

export const NavigationContext = createContext<NavigationScope>({});

/** The function does nothing once the user has gone to a different page: work that ends late must not take them away from there. */
export function useNavigate(): (to: string) => void {
  const { history } = useRouter();
  const [hrefOf, scope, pathname] = [useHref(), useContext(NavigationContext), usePathname()];
  return useCallback(
    (to) => {
      if (scope.divert) scope.divert(to);
      else if (belowBase(history.location.pathname) === pathname) history.push(hrefOf(to));
    },
    [history, hrefOf, scope, pathname],
  );
}

const belowBase = (pathname: string): string => pathname.slice(BASE.length) || '/';

/** The current path below the console's base, still percent-encoded. */
export function usePathname(): string {
  const { history } = useRouter();
  return useSyncExternalStore(history.subscribe, () => belowBase(history.location.pathname));
}
