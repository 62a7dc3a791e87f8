/** The theme, the side bar's button on small screens, and buttons that copy code. The pages can be read without this. */

const COPIED_MS = 1500;

// The web console stores this choice. Without one, the theme is that of the system.
const theme = localStorage.getItem('incus.theme');
if (theme === 'light' || theme === 'dark') document.documentElement.style.colorScheme = theme;

const menu = document.querySelector('.menu');
menu?.addEventListener('click', () => menu.setAttribute('aria-expanded', String(document.body.classList.toggle('shows-pages'))));

const [pages, current] = [document.querySelector('.pages'), document.querySelector('[aria-current]')];
if (pages !== null && current instanceof HTMLElement) pages.scrollTop = current.offsetTop - pages.clientHeight / 2;

// Browsers offer the clipboard only with HTTPS, or on the loopback address.
for (const block of window.isSecureContext ? document.querySelectorAll('.code') : []) {
  const text = block.textContent ?? '';
  const button = Object.assign(document.createElement('button'), { textContent: 'Copy' });
  /** @param {string} outcome */
  const report = (outcome) => {
    button.textContent = outcome;
    setTimeout(() => (button.textContent = 'Copy'), COPIED_MS);
  };
  button.addEventListener('click', () => {
    navigator.clipboard.writeText(text).then(
      () => report('Copied'),
      () => report('Not allowed'),
    );
  });
  block.append(button);
}
