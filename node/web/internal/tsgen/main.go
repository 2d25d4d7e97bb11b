// Command tsgen converts the schemas of Valise's OpenAPI document to TypeScript types.
//
// Usage:
//
//	tsgen OPENAPI-FILE OUTPUT-FILE
//
// It supports only the part of JSON Schema that the document uses, and fails on any other keyword.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: tsgen OPENAPI-FILE OUTPUT-FILE")
	}
	document, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	types, err := generate(document)
	if err != nil {
		log.Fatal(err)
	}
	if err := os.WriteFile(os.Args[2], []byte(types), 0o644); err != nil {
		log.Fatal(err)
	}
}

type schema struct {
	Ref                  string `json:"$ref"`
	Type, Description    string
	Properties           map[string]*schema
	Required             []string
	Items                *schema
	AdditionalProperties *schema

	Format, ContentEncoding string // these do not affect the type
}

func generate(document []byte) (string, error) {
	var root struct {
		Components struct{ Schemas json.RawMessage }
	}
	if err := json.Unmarshal(document, &root); err != nil {
		return "", fmt.Errorf("parse the document: %w", err)
	}
	var schemas map[string]*schema
	decoder := json.NewDecoder(bytes.NewReader(root.Components.Schemas))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&schemas); err != nil {
		return "", fmt.Errorf("parse the schemas: %w", err)
	}

	var out strings.Builder
	out.WriteString("// Code generated from openapi.json by \"make page\". DO NOT EDIT.\n")
	for _, name := range slices.Sorted(maps.Keys(schemas)) {
		fmt.Fprintf(&out, "\n%sexport type %s = %s\n", schemas[name].comment(""), name, schemas[name].typeScript())
	}
	return out.String(), nil
}

func (s *schema) comment(indent string) string {
	if s.Description == "" {
		return ""
	}
	return indent + "/** " + strings.ReplaceAll(s.Description, "*/", `*\/`) + " */\n"
}

func (s *schema) typeScript() string {
	switch {
	case s.Ref != "":
		return path.Base(s.Ref)
	case s.Items != nil:
		return s.Items.typeScript() + "[]"
	case s.AdditionalProperties != nil:
		return "Record<string, " + s.AdditionalProperties.typeScript() + ">"
	case s.Type == "object":
		return s.object()
	case s.Type == "integer":
		return "number"
	case s.Type == "":
		return "unknown"
	}
	return s.Type // string, number or boolean
}

func (s *schema) object() string {
	if len(s.Properties) == 0 {
		return "Record<string, never>"
	}
	var fields strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		property := s.Properties[name]
		if !slices.Contains(s.Required, name) {
			name += "?"
		}
		fmt.Fprintf(&fields, "%s  %s: %s\n", property.comment("  "), name, property.typeScript())
	}
	return "{\n" + fields.String() + "}"
}
