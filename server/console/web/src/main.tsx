import "uplot/dist/uPlot.min.css";
import "./styles/theme.css";
import "./styles/layout.css";
import "./styles/widgets.css";
import "./styles/pages.css";
import { render } from "preact";
import { App } from "./app/app";

render(<App />, document.getElementById("app")!);
