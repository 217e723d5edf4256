/** Access to Web Storage that never throws, because browsers may block storage and servers have none. */

type StorageArea = "localStorage" | "sessionStorage";

/** Return the value stored under a key, or an empty string. */
export function load(key: string, area: StorageArea = "localStorage"): string {
  try {
    return (globalThis.document && globalThis[area].getItem(key)) ?? "";
  } catch {
    return "";
  }
}

/** Store a value under a key, or delete the key if the value is empty. Return false if storage is unavailable. */
export function store(key: string, value: string, area: StorageArea = "localStorage"): boolean {
  try {
    if (value) globalThis[area].setItem(key, value);
    else globalThis[area].removeItem(key);
    return true;
  } catch {
    return false;
  }
}
