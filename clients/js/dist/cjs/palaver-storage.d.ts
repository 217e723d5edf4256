/** Access to Web Storage that never throws, because browsers may block storage and servers have none. */
type StorageArea = "localStorage" | "sessionStorage";
/** Return the value stored under a key, or an empty string. */
export declare function load(key: string, area?: StorageArea): string;
/** Store a value under a key, or delete the key if the value is empty. Return false if storage is unavailable. */
export declare function store(key: string, value: string, area?: StorageArea): boolean;
export {};
