import { useMutation, useQuery } from '@tanstack/react-query';
import { useRouter } from '@tanstack/react-router';
import { Building2, Fingerprint } from 'lucide-react';
import { type ReactNode, useEffect, useState } from 'react';
import type { AuthLoginPost, AuthLoginProof, AuthMethods } from '@incus/api/access/auth-login.js';
import { FetchClient } from '@incus/client/fetch-client.js';
import { BASE } from '../../api/location.js';
import { loginProof } from '../../api/login.js';
import { queryClient, SERVER_KEY } from '../../api/queries.js';
import { Button } from '../../ui/button.js';
import { CodeBlock } from '../../ui/command.js';
import { TextField } from '../../ui/fields.js';
import { ManualLink } from '../../ui/link.js';
import logo from '../../ui/logo.svg';
import { Loading, Notice, Problem } from '../../ui/notice.js';
import { logOut } from './log-out.js';

/** Sends no proof: that of an ended login would get these requests refused. */
const anonymous = new FetchClient();

async function logIn(body: AuthLoginPost): Promise<void> {
  const { envelope } = await anonymous.call<AuthLoginProof>('POST', '/1.0/x-auth/login', { body });
  loginProof.set(envelope.metadata.proof);
  await queryClient.refetchQueries({ queryKey: SERVER_KEY });
}

async function logInByPasskey(): Promise<void> {
  const { startAuthentication } = await import('@simplewebauthn/browser');
  type Options = Parameters<typeof startAuthentication>[0]['optionsJSON'];
  const { envelope } = await anonymous.call<Options>('POST', '/1.0/x-auth/login/options', { body: {} });
  await logIn({ passkey: await startAuthentication({ optionsJSON: envelope.metadata }) });
}

export function LoginFrame({ title, children }: { readonly title: string; readonly children: ReactNode }): ReactNode {
  useEffect(() => {
    document.title = `${title} · Incus`;
  }, [title]);
  return (
    <main className="login">
      <div className="login-card">
        <img src={logo} alt="" width={40} height={40} />
        <h1>{title}</h1>
        {children}
      </div>
    </main>
  );
}

/** `/ui/login#TOKEN`. The token is in the fragment, which reaches no log and no link preview. */
export function LinkLogin(): ReactNode {
  const { history } = useRouter();
  const { mutate, error } = useMutation({
    mutationFn: async (token: string) => (token === '' ? undefined : logIn({ token })),
    onSuccess: () => history.replace(`${BASE}/`),
  });
  useEffect(() => {
    // A second link that is pasted into this tab changes only the fragment.
    const redeem = (): void => mutate(location.hash.slice(1));
    redeem();
    addEventListener('hashchange', redeem);
    return () => removeEventListener('hashchange', redeem);
  }, [mutate]);
  return error === null ? <Loading /> : <LoginPage problem={error} onLoggedIn={() => history.replace(`${BASE}/`)} />;
}

interface LoginPageProps {
  readonly problem?: Error;
  readonly onLoggedIn?: () => void;
  /** The user whose login has ended, and whose work is still in the page. */
  readonly formerUser?: string;
}

export function LoginPage({ problem, onLoggedIn, formerUser }: LoginPageProps): ReactNode {
  const methods = useQuery({
    queryKey: ['login'],
    queryFn: async () => (await anonymous.get<AuthMethods>('/1.0/x-auth/methods')).value,
  }).data;
  const [link, setLink] = useState('');
  const [code, setCode] = useState('');
  const { mutate, error, isPending } = useMutation({ mutationFn: (how: () => Promise<void>) => how(), onSuccess: onLoggedIn });
  const hasPasskey = methods?.passkey === true && 'PublicKeyCredential' in window;
  return (
    <LoginFrame title="Log in to Incus">
      {formerUser !== undefined && (
        <Notice>
          Your login has ended. Log in again as <strong>{formerUser}</strong>, here or in a new tab, to continue where you were.
        </Notice>
      )}
      <Problem error={error ?? problem} />
      {problem && loginProof.get() !== undefined && <a href={`${BASE}/`}>Continue with the login that this browser has</a>}
      {methods?.oidc && (
        <a className="button primary" href="/oidc/login" target={formerUser === undefined ? undefined : '_blank'}>
          <Building2 aria-hidden />
          Log in with SSO
        </a>
      )}
      {hasPasskey && (
        <Button tone={methods.oidc ? undefined : 'primary'} icon={Fingerprint} isBusy={isPending} onClick={() => mutate(logInByPasskey)}>
          Log in with a passkey
        </Button>
      )}
      {(methods?.oidc || hasPasskey) && <div className="divider">or</div>}
      <p>Run this on the server or on a computer that it trusts, and open the link that it prints:</p>
      <CodeBlock text="incus auth login-link" label="Copy the command" />
      <form
        className="login-link"
        onSubmit={(event) => {
          event.preventDefault();
          mutate(() => logIn({ token: link.trim().split('#').at(-1) }));
        }}
      >
        <TextField label="If the link names a different address, paste it here" value={link} onChange={setLink} required />
        <Button type="submit">Log in</Button>
      </form>
      <div className="divider">or</div>
      <form
        className="login-link"
        onSubmit={(event) => {
          event.preventDefault();
          mutate(() => logIn({ recovery_code: code.trim() }));
        }}
      >
        <TextField label="Recovery code of a shared project" value={code} onChange={setCode} required />
        <Button type="submit">Use the code</Button>
      </form>
      <ManualLink page="access/browser-login">Other ways to log in</ManualLink>
    </LoginFrame>
  );
}

export function LogOutButton(): ReactNode {
  const { mutate, error } = useMutation({ mutationFn: logOut });
  return (
    loginProof.get() !== undefined && (
      <>
        <Button onClick={() => mutate()}>Log out</Button>
        <Problem error={error} />
      </>
    )
  );
}
