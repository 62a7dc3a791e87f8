import { Outlet } from '@tanstack/react-router';
import { ChevronDown, LogOut, Menu as MenuIcon, Monitor, Moon, Search, Sun, UserRound, X } from 'lucide-react';
import { type ReactNode, Suspense, useEffect, useState } from 'react';
import { useCell } from '../api/cell.js';
import { useNavigate, usePathname } from '../api/location.js';
import { hasLoginEnded } from '../api/login.js';
import { dismiss, notifications, notify } from '../api/notifications.js';
import { useSession } from '../api/session.js';
import { canLogOut, logOut } from '../pages/login/log-out.js';
import { messageOf } from '../text/format.js';
import { Button } from '../ui/button.js';
import { closeDialog, DialogHost } from '../ui/dialog.js';
import { lazyComponent } from '../ui/lazy.js';
import { Link, ManualLink } from '../ui/link.js';
import logo from '../ui/logo.svg';
import { Menu } from '../ui/menu.js';
import { Notice } from '../ui/notice.js';
import { chooseTheme, theme } from '../ui/theme.js';
import { RecoveryBanner } from '../pages/access/recovery-card.js';
import { ConnectionBanner } from './connection-banner.js';
import { useNavigation } from './navigation.js';
import { Tray } from './tray.js';
import { RemedyActions } from '../ui/remedy-actions.js';
import { forConsole } from '../text/messages.js';

const Palette = lazyComponent(async () => (await import('./palette.js')).Palette);

/** The frame around every page. */
export function Shell(): ReactNode {
  const pathname = usePathname();
  const { project, server } = useSession();
  const [isNavigating, setNavigating] = useState(false);
  const [isSearching, setSearching] = useState(false);
  useEffect(() => {
    setNavigating(false);
    // A dialog belongs to the page and the project in which it was opened.
    return closeDialog;
  }, [pathname, project]);
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      // A terminal takes Ctrl+K for itself.
      if (event.key !== 'k' || !(event.ctrlKey || event.metaKey) || event.defaultPrevented || hasLoginEnded.get()) return;
      event.preventDefault();
      setSearching(true);
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);

  return (
    <div className={isNavigating ? 'shell navigating' : 'shell'}>
      <header className="top-bar">
        <a className="skip-link" href="#content" onClick={(event) => (event.preventDefault(), document.getElementById('content')?.focus())}>
          Skip to the content
        </a>
        <span className="menu-toggle">
          <Button
            tone="quiet"
            icon={isNavigating ? X : MenuIcon}
            aria-label="Navigation"
            aria-expanded={isNavigating}
            onClick={() => setNavigating(!isNavigating)}
          />
        </span>
        <Link to="/" className="brand" aria-label="Incus">
          <img src={logo} alt="" width={26} height={26} />
          <span>Incus</span>
        </Link>
        <ProjectChooser />
        <span className="grow" />
        <button type="button" className="search-button" onClick={() => setSearching(true)}>
          <Search aria-hidden />
          <span>Find anything</span>
          <kbd aria-hidden>{/Mac|iP/.test(navigator.userAgent) ? '⌘K' : 'Ctrl K'}</kbd>
        </button>
        <span className="user-name muted">{server.auth_user_name}</span>
        <UserMenu />
      </header>
      <SideBar pathname={pathname} />
      <main id="content" tabIndex={-1}>
        <ConnectionBanner />
        <RecoveryBanner />
        <Outlet />
      </main>
      <Tray />
      <DialogHost />
      <Suspense>{isSearching && <Palette onClose={() => setSearching(false)} />}</Suspense>
      <Notifications />
    </div>
  );
}

function SideBar({ pathname }: { readonly pathname: string }): ReactNode {
  const { environment } = useSession().server;
  const section =
    { '/create-instance': '/instances', '/create-stack': '/stacks', '/upgrade': '/cluster' }[pathname] ??
    `/${pathname.split('/')[1] ?? ''}`;
  return (
    <nav className="side-bar" aria-label="Main">
      {useNavigation().map(([title, pages]) => (
        <div key={title} role="group" aria-label={title}>
          <div className="side-title" aria-hidden>
            {title}
          </div>
          {pages.map(({ title: text, to, icon: Icon }) => (
            <Link key={to} to={to} className="side-link" aria-current={to === section ? 'page' : undefined}>
              <Icon aria-hidden />
              {text}
            </Link>
          ))}
        </div>
      ))}
      <div className="side-foot">
        <ManualLink page="index" />
        <span className="muted">
          {environment.server_name} · {environment.x_release ?? environment.server_version}
        </span>
      </div>
    </nav>
  );
}

function ProjectChooser(): ReactNode {
  const { project, projects } = useSession();
  const navigate = useNavigate();
  // The object of a detail page does not exist in the other project, so this goes to its list.
  const list = usePathname().split('/')[1] ?? '';
  return (
    <label className="project-chooser">
      <span className="muted">Project</span>
      <select
        aria-label="Project"
        value={project}
        onChange={({ target }) => navigate(`/${list}?project=${encodeURIComponent(target.value)}`)}
      >
        {[...new Set([...projects, project])].map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </label>
  );
}

const THEMES = [
  ['light', 'Light theme', Sun],
  ['dark', 'Dark theme', Moon],
  ['system', 'Theme of the system', Monitor],
] as const;

function UserMenu(): ReactNode {
  const { server } = useSession();
  const navigate = useNavigate();
  const chosen = useCell(theme);
  return (
    <Menu
      label="Account"
      className="button quiet"
      entries={[
        { label: 'Your account', icon: UserRound, onAction: () => navigate('/account') },
        ...THEMES.map(([name, label, icon]) => name !== chosen && { label, icon, onAction: () => chooseTheme(name) }),
        canLogOut(server) && {
          label: 'Log out',
          icon: LogOut,
          onAction: () => void logOut().catch((error) => notify(messageOf(error), 'warning')),
        },
      ]}
    >
      <UserRound aria-hidden />
      <ChevronDown aria-hidden />
    </Menu>
  );
}

function Notifications(): ReactNode {
  return (
    // Above dialogs, which hide everything else from screen readers and the pointer.
    <div className="notifications" role="status" data-react-aria-top-layer>
      {useCell(notifications).map(({ id, tone, text, actions }) => (
        <Notice key={id} tone={tone} action={<Button tone="quiet" isSmall icon={X} aria-label="Dismiss" onClick={() => dismiss(id)} />}>
          {forConsole(text)}
          <RemedyActions actions={actions} />
        </Notice>
      ))}
    </div>
  );
}
