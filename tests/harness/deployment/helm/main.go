// Renders the templates of a chart as `helm template` does, without the minutes that it takes to compile helm.
//
//	go run . CHART [TEMPLATE] < values.json
//
// The input contains the variables of templates: Values, Release and Chart. Cluster has the objects for `lookup` by KIND/NAME.
// Prints the output of one template, or of all templates that create objects.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"text/template"

	"github.com/Masterminds/sprig/v3"
)

func main() {
	log.SetFlags(0)
	var given map[string]any
	check(json.NewDecoder(os.Stdin).Decode(&given))
	chart := template.New("chart")
	functions := sprig.TxtFuncMap()
	functions["include"] = func(name string, data any) (string, error) {
		var text bytes.Buffer
		err := chart.ExecuteTemplate(&text, name, data)
		return text.String(), err
	}
	functions["required"] = func(why string, value any) (any, error) {
		if value == nil || value == "" {
			return nil, errors.New(why)
		}
		return value, nil
	}
	cluster, _ := given["Cluster"].(map[string]any)
	functions["lookup"] = func(version, kind, namespace, name string) any {
		return cluster[kind+"/"+name]
	}
	folder := filepath.Join(os.Args[1], "templates")
	_, err := chart.Funcs(functions).ParseGlob(filepath.Join(folder, "*"))
	check(err)
	paths, err := filepath.Glob(filepath.Join(folder, "*.yaml"))
	check(err)
	if len(os.Args) > 2 {
		check(chart.ExecuteTemplate(os.Stdout, os.Args[2], given))
		return
	}
	for _, path := range paths {
		fmt.Println("---")
		check(chart.ExecuteTemplate(os.Stdout, filepath.Base(path), given))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
