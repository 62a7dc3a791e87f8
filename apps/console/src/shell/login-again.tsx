import { type ReactNode, useEffect, useState } from 'react';
import { Modal, ModalOverlay } from 'react-aria-components';
import { LoginPage } from '../pages/login/login-page.js';

/** Covers the console after the end of a login. It is a modal, so that it takes the focus from an open dialog. */
export function LoginAgain({ user }: { readonly user: string }): ReactNode {
  const [title] = useState(document.title);
  useEffect(() => () => void (document.title = title), [title]);
  return (
    <ModalOverlay className="login-again" isOpen isKeyboardDismissDisabled>
      <Modal>
        <LoginPage formerUser={user} />
      </Modal>
    </ModalOverlay>
  );
}
