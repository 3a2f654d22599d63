// The light or dark theme. It follows the system until the user chooses one.
import { Store } from "./store.js";

const KEY = "shoal.theme";
const system = matchMedia("(prefers-color-scheme: dark)");

export const isDark = new Store(false);

function apply() {
  const theme = localStorage.getItem(KEY) ?? (system.matches ? "dark" : "light");
  document.documentElement.dataset.theme = theme;
  isDark.set(theme === "dark");
}

export function toggleTheme() {
  localStorage.setItem(KEY, isDark.value ? "light" : "dark");
  apply();
}

system.addEventListener("change", apply);
apply();
