import { createRoot } from "react-dom/client";
import { Conference } from "palaver-rtc/react";

const tokenUrl = `/token?page=${crypto.randomUUID()}`;

createRoot(document.getElementById("root")).render(
  <Conference url="ws://127.0.0.1:7880/v1" room="garden" tokenUrl={tokenUrl} />,
);
